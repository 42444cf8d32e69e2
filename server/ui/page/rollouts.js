// The Rollouts tab shows the staged prefixes, their rollouts, and the buttons that control them.

import {Source, call, callError, page} from './calls.js';
import {Dialog, noPreview, writeButton} from './dialog.js';
import {DIFF, difference, differences} from './diffs.js';
import {button, card, el, h, notice} from './dom.js';
import {author, leaderless, when} from './member.js';
import {link, prefixLink} from './places.js';
import {bytesOf, count, endOf, keyName, num, size, span, text} from './text.js';

// How many past rollouts are listed per prefix, when showing all prefixes and when showing one.
const PAST_OF_ALL = 3;
const PAST_OF_ONE = 30;

// ---- State

/** @param {Bytes} prefix selects the rules that overlap it */
const rolloutSources = prefix => ({
  prefix,
  /** @type {Source<RolloutStatus>} */
  status: new Source('holdfast/rollout/status',
    {prefix: btoa(prefix), past: prefix ? PAST_OF_ONE : PAST_OF_ALL, serializable: true}),
  /** @type {Map<Int64, {version: string, source: Source<Reply & Diff>}>} the open diffs */
  diffs: new Map(),
});
/** @typedef {ReturnType<typeof rolloutSources>} Rollouts */

/** @param {Rollout} rollout */
const stateOf = rollout => rollout.state ?? 'WAITING';

/** @param {RolloutStatus} [status] */
const allOf = status => status?.prefixes?.flatMap(staged => staged.rollouts ?? []) ?? [];

/** @param {Rollouts} view @param {boolean} force */
async function refreshRollouts(view, force) {
  await view.status.load(force);
  for (const rollout of allOf(view.status.data)) {
    const open = view.diffs.get(rollout.id);
    if (open && open.version !== versionOf(rollout)) openDiff(view, rollout);
    else if (force) open?.source.load(force);
  }
}

// ---- What a rollout changes

/**
 * An open diff is reloaded when this changes: a waiting proposal can grow, and the state decides
 * where the changes are read from.
 * @param {Rollout} rollout
 */
const versionOf = ({state, keys, bytes}) => `${state} ${keys} ${bytes}`;

/** @param {Rollouts} view @param {Rollout} rollout */
function openDiff({diffs}, rollout) {
  const revision = rollout.committed_revision;
  /** @type {Source<Reply & Diff>} */
  const source = !revision ? new Source(() => proposedDiff(rollout)) :
    new Source('holdfast/change/diff', {prefix: rollout.scope, ...DIFF,
      from: {revision: num(revision) - 1}, to: {revision}, serializable: true});
  diffs.set(rollout.id, {version: versionOf(rollout), source});
  source.load();
}

/**
 * Compares the first keys of an uncommitted change (server/apply/staging_keys.h) with the store.
 * @param {Rollout} rollout @returns {Promise<Reply & Diff>}
 */
async function proposedDiff({id, state, base_revision: base}) {
  const set = `holdfast/sets/${id}/`;
  // A halt deletes the proposed values, so they are read from the history.
  const isDropped = state === 'HALTED' || state === 'REPLACED';
  const options = {revision: isDropped ? base ?? id : undefined, serializable: true};
  /** @type {RangeReply} */
  const {header, kvs = []} = await call('kv/range',
    {key: btoa(set), range_end: btoa(endOf(set)), limit: DIFF.limit, ...options});
  if (!kvs.length) return {header};
  const keys = kvs.map(kv => btoa(bytesOf(kv.key).slice(set.length)));
  /** @type {TxnReply} */
  const {responses} =
    await call('kv/txn', {success: keys.map(key => ({request_range: {key, ...options}}))});
  /** @type {(bytes: Bytes) => Side} */
  const side = bytes =>
    ({value: bytes.length > DIFF.max_value_bytes ? '' : btoa(bytes), size: String(bytes.length)});
  return {header, differences: keys.flatMap((key, i) => {
    const stored = responses[i].response_range.kvs?.[0], entry = bytesOf(kvs[i].value);
    const before = stored && bytesOf(stored.value);
    const after = entry[0] === '+' ? entry.slice(1) : undefined;
    if (before === after) return [];
    return [{key, before: before === undefined ? undefined : side(before),
      after: after === undefined ? undefined : side(after)}];
  })};
}

/** @param {Rollout} rollout @param {Source<Reply & Diff>} source */
function changes({id, keys, committed_revision: committed}, source) {
  if (!committed && source.error?.denied) {
    return h('p.dim', 'To see a change that is not committed, you need permission to read ',
      h('code', `holdfast/sets/${id}/`), '.');
  }
  if (!source.data) return source.statusLine();
  if (committed) return differences(source.data);
  const shown = source.data.differences ?? [], rest = num(keys) - shown.length;
  return [shown.map(difference), rest > 0 && h('p.dim', `${count(rest, 'more key')} not shown.`)];
}

// ---- Descriptions

/** @type {Record<string, string>} */
const TONES = {TRYING: 'warn', WATCHING: 'warn', COMMITTED: 'good', HALTED: 'bad', REVERTED: 'bad'};

/**
 * Formats a setting exactly, whereas an age is rounded.
 * @param {Int64} [ms]
 */
function duration(ms) {
  /** @type {[number, string][]} */
  const units = [[3600e3, 'h'], [60e3, 'min'], [1000, 's']];
  const [length, unit] = units.find(([length]) => num(ms) % length === 0) ?? [1, 'ms'];
  return num(ms) ? `${num(ms) / length} ${unit}` : 'none';
}

/** @param {Rule} rule */
const ruleLine = rule => h('p.dim', 'Steps: ', text(rule.steps),
  ` · step time ${duration(rule.step_ms)} · watch time ${duration(rule.watch_ms)}`,
  ` · gives up after ${duration(rule.give_up_ms)}`,
  ` · tolerates ${count(rule.tolerate, 'failed mirror')}`,
  ` · plain writes ${rule.propose_plain_writes ? 'become proposals' : 'are refused'}`,
  rule.services && [' · services ', text(rule.services.join(', '))]);

/** @param {Rollout} rollout @param {RolloutProgress} progress */
function progressLines({state, step = 0, committed_revision: committed}, progress) {
  const {steps = 0, failed, silent, unable, waiting_for: waitingFor, left_ms: left} = progress;
  const trying = state === 'TRYING';
  const isLast = step >= steps;
  if (trying && isLast && !waitingFor && !num(left)) return h('p', 'It is about to be committed.');
  return [
    h('p', trying ?
      [isLast ? h('b', 'The remaining services') :
        [h('b', `Step ${step + 1} of ${steps}`), ' (', text(progress.step), ')'], ': ',
        `served by ${num(progress.serving)} of ${count(progress.mirrors, 'mirror')}`] :
      `Committed in revision ${committed}, and reverted if mirrors fail soon: ` +
        `${count(progress.mirrors, 'mirror')} reporting`,
    failed && h('span.bad', `, ${failed} failed`), silent && h('span.warn', `, ${silent} silent`),
    unable && `, ${unable} unable to try it`,
    num(left) > 0 && !waitingFor && !leaderless() &&
      ` · ${span(Math.max(num(left), 1000))} left`),
    waitingFor && h('p.warn', 'Waiting for ', text(waitingFor), '.'),
    progress.notes?.map(note => h('p.warn', text(note))),
    trying && progress.on_trial && h('p.dim', 'On trial: ', text(progress.on_trial.join(', '))),
    progress.services?.map(({name, verdict, why}) =>
      h('p', text(name), ': ', verdict === 'passed' && why ? text(why) :
        [h('b', verdict), why && [' (', text(why), ')']])),
  ];
}

/** @param {Rollout} rollout @param {StagedPrefix} staged */
function stateLines(rollout, staged) {
  const {committed_revision: committed, reverted_revision: reverted, outcome} = rollout;
  /** @type {(words: string) => Child} */
  const ended = words => h('p', words, outcome ? [': ', text(outcome)] : '.');
  switch (stateOf(rollout)) {
  case 'WAITING': {
    const ahead = inProgress(staged);
    return h('p', ahead ? `It starts after rollout ${ahead.id}.` : 'It is waiting to start.');
  }
  case 'TRYING':
  case 'WATCHING': return progressLines(rollout, staged.progress ?? {});
  case 'COMMITTED': return ended(`Committed in revision ${committed}`);
  case 'HALTED': return ended('Halted before its commit');
  case 'REVERTED': return ended(`Committed in revision ${committed}, and reverted in ${reverted}`);
  case 'UNCHANGED': return ended('The keys had these values already');
  case 'REPLACED': return ended('Replaced before its start');
  default: return outcome && h('p', text(outcome));
  }
}

/** @param {StagedPrefix} staged */
const inProgress = staged =>
  staged.rollouts?.find(({state}) => state === 'TRYING' || state === 'WATCHING');

/** @param {Rollout} rollout */
const proposalLines = ({why, keys, bytes, plain, accept, proposer, from, proposed_ms: ms,
  evidence, caveat}) => [
  evidence && h('p.dim', 'On trial, ', text(evidence), '.'),
  caveat && h('p.warn', 'Note: ', text(caveat), '.'),
  why && h('p', h('q', text(why))),
  h('small', keys && `${count(keys, 'key')}, ${size(bytes)} · `, plain && 'plain writes · ',
    accept && 'passes guards · ', 'proposed by ', author({user: proposer, from, at_ms: ms})),
];

// ---- Steering

/**
 * Shows the member's plan for an action, and sends it once the operator confirms it.
 * @param {string} label @param {string} action @param {Rollout} rollout
 */
async function steer(label, action, rollout) {
  const {id, prefix} = rollout;
  const dialog = new Dialog(`${label}: rollout ${id} of `, keyName(bytesOf(prefix)));
  /** @type {SteerPlan} */
  let plan;
  try {
    plan = await call('holdfast/rollout/plan', {prefix, id, action});
  } catch (error) {
    // A halt is safe, so it does not depend on a plan.
    if (action !== 'HALT') return dialog.show(noPreview(error));
    plan = {warnings: [`The preview failed: ${callError(error).message}.`]};
  }
  const {effect, warnings, step} = plan;
  dialog.show(h('p', text(effect)), warnings?.map(warning => notice('warn', text(warning))),
    proposalLines(rollout));
  dialog.confirm(label, async why => {
    if (action === 'PUSH' && !why.trim()) {
      dialog.report('warn', 'A push needs a reason.');
      return null;
    }
    /** @type {Steered} */
    let steered;
    try {
      steered = await call('holdfast/rollout/steer', {prefix, id, action, why, step}, '');
    } catch (error) {
      if (!callError(error).unknown) throw error;
      // It is not offered again, because a waiting rollout may have started meanwhile.
      dialog.failed(callError(error), null, 'the state of the rollout');
      dialog.offer();
      return null;
    }
    const {state, outcome} = steered.rollout;
    if (action === 'CONFIRM') return `Rollout ${id} stays committed.`;
    if (action === 'NEXT') return `Rollout ${id} goes on.`;
    if (state === 'HALTED') return `Rollout ${id} was halted.`;
    return [`Rollout ${id} was ${state === 'REVERTED' ? 'reverted' : 'committed'} in revision `,
      steered.header.revision, state === 'REVERTED' && outcome ? [': ', text(outcome)] : '.'];
  });
}

/** @param {string} action @param {Rollout} rollout @param {StagedPrefix} staged */
function actionButton(action, rollout, staged) {
  const approves = rollout.state === 'TRYING' && staged.progress?.awaits_approval;
  const label = {HALT: rollout.state === 'WATCHING' ? 'Revert' : 'Halt',
    NEXT: approves ? 'Approve' : 'Next', PUSH: 'Push', CONFIRM: 'Confirm'}[action];
  return label && writeButton(label, () => steer(label, action, rollout));
}

// ---- The view

/** @param {Rollouts} view @param {StagedPrefix} staged @param {Rollout} rollout */
function rolloutEntry(view, staged, rollout) {
  const state = stateOf(rollout), diff = view.diffs.get(rollout.id);
  const toggle = () => {
    if (!view.diffs.delete(rollout.id)) openDiff(view, rollout);
    page.draw();
  };
  return el('li', {'data-id': rollout.id},
    h('div.row', h('h3', `Rollout ${rollout.id}`),
      h(`span.pill.${TONES[state] ?? ''}`, String(state).toLowerCase()),
      h('small', when(rollout.changed_ms)),
      h('span.actions',
        rollout.actions?.map(action => actionButton(action, rollout, staged)),
        rollout.keys && button('Diff', toggle, {'aria-expanded': String(!!diff)}))),
    // The wrappers keep an open diff from being patched into lines that come and go above it.
    h('div', stateLines(rollout, staged)), h('div', proposalLines(rollout)),
    diff && h('div.stack', changes(rollout, diff.source)));
}

/** @param {Rollouts} view @param {StagedPrefix} staged */
function prefixCard(view, staged) {
  const {rule, rollouts = []} = staged;
  return card(`staged-${rule.prefix}`,
    [h('h2.grow', prefixLink(rule.prefix)),
      !view.prefix && rollouts.length > PAST_OF_ALL &&
        h('small', link({rollouts: bytesOf(rule.prefix)}, 'Older rollouts'))],
    ruleLine(rule),
    rollouts.length ? h('ul.list', rollouts.map(one => rolloutEntry(view, staged, one))) :
      h('p.dim', 'There is no rollout to show. To propose a change, run ',
        h('code', 'holdfastctl put --staged KEY VALUE'), '.'));
}

/** @param {RolloutStatus} [status] @returns {Child} nothing, unless a rollout is in progress */
export function progressCard(status) {
  const entries = status?.prefixes?.flatMap(staged => {
    const rollout = inProgress(staged);
    return !rollout ? [] : [h('li',
      h('h3', link({rollouts: bytesOf(rollout.prefix)}, `Rollout ${rollout.id}`), ' of ',
        keyName(bytesOf(rollout.prefix))),
      h('div', stateLines(rollout, staged)))];
  });
  return !!entries?.length &&
    card('in-progress', h('h2.grow', 'Rollouts in progress'), h('ul.list', entries));
}

/** @param {Rollouts} view */
function rolloutCards(view) {
  const {data} = view.status;
  return [
    view.prefix && el('nav.row', {'aria-label': 'Path'}, link({rollouts: ''}, 'All rollouts'),
      h('span.dim', '›'), keyName(view.prefix)),
    view.status.statusLine(),
    leaderless() && data?.prefixes?.some(inProgress) && notice('warn', [
      'Rollouts do not advance without a leader, and the counts may be incomplete. Mirrors that ',
      'try a change return to the committed values after about a minute.']),
    data && (data.prefixes?.map(staged => prefixCard(view, staged)) ??
      card('unstaged', h('h2.grow', 'No staged prefixes'),
        h('p', 'A change to a staged prefix reaches a few mirrors first, and is committed for all ',
          'readers only if they stay healthy. To stage a prefix, run ',
          h('code', 'holdfastctl rule set PREFIX --staged'), '.'),
        h('p.dim', 'Only prefixes that you have permission to read are listed.'))),
  ];
}

/** @param {Bytes} prefix @returns {View} */
export function rolloutsView(prefix) {
  const view = rolloutSources(prefix);
  return {
    tab: 'Rollouts',
    refresh: force => refreshRollouts(view, force),
    render: () => rolloutCards(view),
  };
}
