// The dialogs that undo, roll back or accept changes.

import {call, callError} from './calls.js';
import {Dialog, noPreview, warnOfHolds, writeButton} from './dialog.js';
import {DIFF, differences, total} from './diffs.js';
import {button, el, flat, h, notice} from './dom.js';
import {author} from './member.js';
import {bytesOf, count, endOf, keyName, num, text} from './text.js';

const REJECTED_READ = 1000;
const REJECTED_SHOWN = 10;
const LISTED_KEYS = 500;

/** @param {Note} [note] */
export const undoable = note => !note?.kind ||
  ['ROLLBACK', 'UNDO', 'ROLLOUT_COMMIT', 'ROLLOUT_REVERT', 'PUSH'].includes(note.kind);

/**
 * Opens the dialog for a rollback or an undo, or for resuming one.
 * @param {string} verb @param {RestoreRequest} what @param {PreviewOptions} [options]
 */
export function restore(verb, what, options) {
  const dialog = new Dialog(verb, ' ', what.undo && `revision ${what.undo} for `,
    keyName(bytesOf(what.prefix)), what.to && ` to revision ${what.to.revision}`);
  preview(dialog, verb, what, () => restore(verb, what, options), options);
}

/** @param {Scope} scope */
const rangeOf = ({prefix, one_key: one}) =>
  ({key: prefix || btoa('\0'), range_end: one ? '' : btoa(endOf(bytesOf(prefix)) || '\0')});

/**
 * Stops rollouts from overriding a rollback, even for keys that it left unchanged (Rollout S14).
 * @param {Scope} scope @param {Int64} revision @param {string} why
 * @returns {Promise<Child[]>} what became of them
 */
async function overruleRollouts(scope, revision, why) {
  try {
    /** @type {Steered} */
    const {others = []} = await call('holdfast/rollout/steer',
      {action: 'OVERRULE', keys: [rangeOf(scope)], revision, why}, '');
    return others.map(({id, state}) =>
      ` Rollout ${id} ${state === 'HALTED' ? 'was halted' : 'no longer reverts these keys'}.`);
  } catch (error) {
    return [[' An earlier rollout may still change these keys (', text(callError(error).message),
      '). Check the Rollouts tab.']];
  }
}

/** @type {(title: string, list?: KeyList) => Child} */
function keyList(title, {count: all, keys = []} = {}) {
  const rest = num(all) - Math.min(keys.length, LISTED_KEYS);
  return all && notice('warn', [h('b', title),
    keys.slice(0, LISTED_KEYS).map(({key, why, revision}) =>
      [h('br'), keyName(bytesOf(key)), ': ', text(why), ` (revision ${revision})`]),
    rest > 0 && [h('br'), `and ${count(rest, 'more key')}, which holdfastctl lists`]]);
}

/**
 * Shows the member's plan, in which only the layout is the page's own (Page U5).
 * @param {Restored} plan
 */
function planLines(plan) {
  const {tally = {}, changed_since: changed, parts, skipped, revived} = plan;
  const sums = flat([tally.changed && `${tally.changed} changed`,
    tally.added && `${tally.added} re-created`, tally.removed && `${tally.removed} deleted`]);
  return [
    h('p', !parts ? 'There is nothing to revert.' : [h('b', count(total(tally), 'key')),
      ` will be reverted to revision ${plan.to_revision}: ${sums.join(', ')}.`]),
    plan.refusal && notice('bad', text(plan.refusal)),
    keyList('This may give revoked access back:', revived),
    plan.warnings?.map(warning => notice('warn', text(warning))),
    keyList(`${count(skipped?.count, 'key')} will be skipped:`, skipped),
    num(skipped?.count) > num(tally.leased) &&
      h('p', 'A rollback gives no access back. To revert such a change, undo its revision.'),
    num(parts) > 1 && notice('warn',
      `This is written in ${parts} batches, so clients will see the intermediate states.`),
    changed && notice('warn', [h('b', `${count(changed, 'key')} changed again later:`),
      plan.conflicts?.map(({key, revision, note}) =>
        [h('br'), keyName(bytesOf(key)), ` in revision ${revision}, `, author(note)])]),
  ];
}

/**
 * Shows a dry run, and writes once the operator confirms it.
 * @param {Dialog} dialog @param {string} verb @param {RestoreRequest} what
 * @param {() => unknown} again starts over after a failure @param {PreviewOptions} options
 */
async function preview(dialog, verb, what, again,
  {intro, seen, consent, isRollback = !!what.to} = {}) {
  /** @type {Restored} */
  let plan;
  try {
    plan = await call('holdfast/change/revert',
      {...what, ...DIFF, dry_run: true, in_parts: true, hide_hashes: true});
  } catch (error) {
    return dialog.show(noPreview(error));
  }
  const acts = !plan.refusal && !!(plan.parts || plan.rollouts);
  const force = /** @type {HTMLInputElement} */ (el('input', {type: 'checkbox'}));
  const box = plan.changed_since ? 'Overwrite these later changes too' : consent;
  dialog.show(intro, planLines(plan), acts && box && h('label.row', force, box), differences(plan));
  if (!acts) return;
  dialog.confirm(verb, async why => {
    if (box && !force.checked) {
      dialog.report('warn', `This would overwrite later changes. To continue, select “${box}”.`);
      force.focus();
      return null;
    }
    // seen_revision protects any write that came after the preview from being overwritten.
    const options = {seen_revision: seen ?? plan.header.revision, resume_to: plan.to_revision,
      in_parts: true, force: force.checked, why};
    let keys = 0, skipped = 0, last = '', revision = '';
    const written = () => keys > 0 && `Written so far: ${count(keys, 'key')}. `;
    try {
      for (let request = what; ;) {
        /** @type {Restored} */
        const part = await call('holdfast/change/revert', {...request, ...options}, '');
        keys += total(part.tally);
        skipped += num(part.skipped?.count);
        last = part.revision ?? last;
        revision = revision || part.header.revision;
        if (!part.unfinished) break;
        dialog.report('dim', written());
        request = {prefix: part.unfinished.prefix ?? '', resume: true};
      }
    } catch (error) {
      dialog.failed(callError(error), written());
      dialog.offer('Preview again', () => {
        dialog.node.close();
        again();
      });
      return null;
    }
    const rollouts = isRollback ? await overruleRollouts(what, revision, why) : [];
    if (skipped || rollouts.length || plan.revived) dialog.tone = 'warn';
    if (last) warnOfHolds(rangeOf(what), last);
    return [
      last ? `Done: ${count(keys, 'key')} reverted, as of revision ${last}.` :
        'There was nothing left to revert.',
      skipped > 0 && ` Skipped: ${count(skipped, 'key')}.`,
      plan.revived && ' Revoked access may be back.', rollouts];
  });
}

/** @param {ClientGroup} group */
const rejection = ({name, refused_why: why}) =>
  notice('warn', ['Rejected by ', h('b', text(name || 'unnamed')), ': ', text(why)]);

/**
 * Reverts what a group of clients rejects. They report only the newest revision that they reject,
 * which may be a harmless write that followed the bad one, so the history decides what to revert.
 * @param {ClientGroup} group @returns {Promise<void>}
 */
async function undoRejected(group) {
  const {prefix = ''} = group;
  // The highest revision reverts the least. Clients that serve an older one may need a second undo.
  const served = num(group.highest_revision), rejected = num(group.refused_revision);
  const dialog = new Dialog('Undo the rejected changes in ', keyName(bytesOf(prefix)));
  /** @type {HistoryReply} */
  let past;
  try {
    past = await call('holdfast/change/history', {prefix, limit: REJECTED_READ, keys: 1});
  } catch (error) {
    return dialog.show(noPreview(error));
  }
  const {revisions = [], compact_revision: compacted, header: {revision: seen}} = past;
  const known = served > 0 && served < rejected;
  const after = known ? served : 0;
  const since = revisions.filter(one => num(one.revision) > after && undoable(one.note)).reverse();
  const partial = past.more && num(revisions[revisions.length - 1]?.revision) > after;
  /** @param {Revision[]} entries */
  const list = entries => [
    entries.slice(0, REJECTED_SHOWN).map(({revision, note, count: keys}) => h('div.row',
      h('p.grow', h('b', `Revision ${revision}`), ` · ${count(keys, 'key')} `,
        note?.why && h('q', text(note.why)), h('br'), h('small', author(note))),
      button(`Undo only ${revision}`, () => {
        dialog.node.close();
        restore('Undo', {prefix, undo: revision});
      }))),
    entries.length > REJECTED_SHOWN && h('p.dim', 'The Keys tab lists the other revisions.')];
  /** @type {(why: string) => void} */
  const byHand = why => dialog.show(rejection(group), notice('bad', why),
    h('p', 'Write the correct values again',
      since.length > 0 && ', or undo a revision if it is the cause', '.'),
    list([...since].reverse()));
  if (!known) {
    return byHand('These clients serve no earlier revision of this cluster, so there is no known ' +
      'good state to return to. They may have just started, or the cluster was restored.');
  }
  if (served < num(compacted)) {
    return byHand(`These clients serve revision ${served}, but the history is compacted up to ` +
      `revision ${compacted}, so the cluster cannot return to it.`);
  }
  const intro = [rejection(group), num(group.lowest_revision) < served && h('p.dim',
    `Some of these clients serve a revision older than ${served}. They may need a second undo.`)];
  const again = () => undoRejected(group);
  const bad = since.filter(one => num(one.revision) <= rejected);
  if (bad.length === 1 && !partial) {
    const [{revision, note}] = bad;
    intro.push(h('p', `This undoes revision ${revision} (`, author(note), ').'));
    return preview(dialog, 'Undo', {prefix, undo: revision}, again, {intro});
  }
  const several = partial || since.length > 1;
  return preview(dialog, 'Undo', {prefix, to: {revision: String(served)}}, again, {
    seen,
    consent: several ? `Revert every write after revision ${served}` : undefined,
    intro: [intro, several && [h('p', `These clients serve revision ${served}. Undo reverts `,
      h('b', partial ? 'all later revisions' : `all ${count(since.length, 'later revision')}`),
      ' under this prefix, including any good writes. To keep those, undo only the bad revision.'),
    list(since)]],
  });
}

/**
 * What a client that has gone has last reported calls for no action.
 * @param {ClientGroup} group
 */
export const isRejecting = group => !!group.refused_revision && group.link !== 'disconnected';

/** @param {ClientGroup} group */
export const undoButton = group =>
  writeButton('Undo', () => undoRejected(group), {class: 'small primary'});

/** @param {ClientGroup} group */
export async function accept(group) {
  const {prefix = '', lowest_revision: revision} = group;
  const dialog = new Dialog('Accept the changes in ', keyName(bytesOf(prefix)));
  const diff = revision && await call('holdfast/change/diff', {prefix, from: {revision}, ...DIFF})
    .then(differences,
      error => h('p.warn', 'The diff is unavailable: ', text(callError(error).message), '.'));
  dialog.show(rejection(group),
    h('p', 'Accept only if the changes are intended. Every mirror of this prefix will apply them ',
      'even though its guards reject them. Validators can still reject them.'),
    diff && [h('p.dim', `Changes since revision ${revision}, which these clients serve:`), diff]);
  dialog.confirm('Accept', async why => {
    const {header} = await call('holdfast/change/accept', {prefix, why}, '');
    return `Accepted all changes up to revision ${header.revision}. This overrides only guards.`;
  });
}

/** @param {Base64} prefix */
export function abandon(prefix) {
  const dialog = new Dialog('Abandon the unfinished rollback of ', keyName(bytesOf(prefix)));
  dialog.show(h('p', 'Keys that were already reverted stay reverted. The others will not change.'));
  dialog.confirm('Abandon', async why => {
    await call('holdfast/change/abandon', {prefix, why}, '');
    return 'The rollback was abandoned.';
  });
}
