// The history of a key or a prefix, which is a part of the Keys tab.

import {Source, page} from './calls.js';
import {writeButton} from './dialog.js';
import {DIFF, changeLine, differences} from './diffs.js';
import {button, card, el, h} from './dom.js';
import {author, leaderless, mayWrite} from './member.js';
import {address, link} from './places.js';
import {restore, undoable} from './revert.js';
import {bytesOf, count, keyName, num, text} from './text.js';

const PAGE_REVISIONS = 20;

/** @type {Record<string, string>} */
const KINDS = {
  EXPIRY: 'keys expired',
  LEASE_END: 'lease expired or revoked', ROLLBACK: 'rollback to', UNDO: 'undo of',
  ACCEPT: 'accepted', ABANDON: 'rollback abandoned',
  RULE: 'rule', PROPOSAL: 'proposal', ROLLOUT: 'step of rollout',
  ROLLOUT_COMMIT: 'commit of rollout', ROLLOUT_REVERT: 'revert of rollout', PUSH: 'push',
};

/** @param {Note} note */
const kindText = ({kind = '', revision}) =>
  [KINDS[kind] ?? kind, revision && `${kind === 'PUSH' ? ' of rollout' : ''} ${revision}`];

/** @param {Scope} scope @param {Place} place */
export const historyList = (scope, place) => ({
  scope, place,
  /** @type {Source<HistoryReply>} */
  history: new Source('holdfast/change/history',
    {...scope, before: place.before, limit: PAGE_REVISIONS, keys: 5, serializable: true}),
  /** @type {Map<Int64, {entry: Revision, source: Source<Reply & Diff>}>} the open diffs */
  diffs: new Map(),
});
/** @typedef {ReturnType<typeof historyList>} HistoryList */

/** @param {HistoryList} list @param {Revision} entry @param {boolean} newest */
function historyEntry({scope, diffs}, entry, newest) {
  const {revision, note, count: all, keys = []} = entry;
  const diff = diffs.get(revision)?.source;
  const kind = note?.kind;
  const keyless = ['ACCEPT', 'ABANDON', 'RULE'].includes(kind ?? '');  // It changes no key here.
  const toggle = () => {
    if (!diffs.delete(revision)) {
      /** @type {Source<Reply & Diff>} */
      const source = new Source('holdfast/change/diff', {
        ...scope, ...DIFF, from: {revision: num(revision) - 1}, to: {revision}, serializable: true,
      });
      diffs.set(revision, {entry, source});
      source.load();
    }
    page.draw();
  };
  const rest = num(all) - keys.length;
  return el('li', {'data-id': revision},
    h('div.row', h('h3', `Revision ${revision}`),
      kind && h('span.pill', kindText(note)),
      h('span.actions',
        !newest && mayWrite(scope) &&
          writeButton('Roll back to here', () => restore('Roll back', {...scope, to: {revision}})),
        undoable(note) && keys.every(({key}) => mayWrite({prefix: key, one_key: true})) &&
          writeButton('Undo', () => restore('Undo', {...scope, undo: revision})),
        !keyless && button('Diff', toggle, {'aria-expanded': String(!!diff)}))),
    note?.why && h('p', text(note.why)),
    h('small', author(note)),
    diff?.data?.differences ? differences(diff.data) : !keyless && [
      keys.map(one => changeLine(link({key: bytesOf(one.key)}, keyName(bytesOf(one.key))),
        one.existed && (one.size_before ?? '0'), !one.deleted && (one.size ?? '0'))),
      rest > 0 && h('small', `and ${count(rest, 'more key')}`),
      diff?.data ? h('p.dim', 'No value changed.') : diff?.statusLine()]);
}

/** @param {HistoryList} list */
export function historyCard(list) {
  const {place, history, diffs} = list;
  const {more, compact_revision: compacted} = history.data ?? {};
  const revisions = history.data?.revisions ?? [];
  // A revision whose diff is open stays in sight when newer ones have pushed it off the page.
  const kept = [...diffs.values()].map(({entry}) => entry)
    .filter(entry => history.data && !revisions.some(one => one.revision === entry.revision))
    .sort((a, b) => num(b.revision) - num(a.revision));
  /** @type {(label: string, before?: Int64) => Child} */
  const pager = (label, before) => button(label, () => {
    location.hash = address({...place, before});
  });
  return card('history',
    [h('h2.grow', 'History'), leaderless() && h('small', 'Undo and rollback require a leader'),
      place.before && pager('Newest'),
      (more || (place.before && !history.data)) &&
        pager('Older', revisions[revisions.length - 1]?.revision ?? place.before)],
    history.statusLine(),
    revisions.length + kept.length > 0 && h('ul.list',
      revisions.map((entry, i) => historyEntry(list, entry, !i && !place.before)),
      kept.length > 0 && h('li.dim', 'Older revisions whose diff is open:'),
      kept.map(entry => historyEntry(list, entry, false))),
    history.data && !more && (num(compacted) > 0 ?
      h('p.dim', `The history up to revision ${compacted} is compacted.`) :
      !revisions.length && h('p.dim', 'No changes found.')));
}
