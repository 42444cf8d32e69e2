// The Rollouts tab shows the staged prefixes, their rollouts, and the buttons that control them.
// ui.js imports this file and runs after it, so the imports may be used only inside functions.

import {
  DIFF, Dialog, Source, author, button, bytesOf, call, callError, card, count, difference,
  differences, draw, el, endOf, h, keyName, leaderless, link, notice, num, prefixLink, size, span,
  text, when, writeButton,
} from './ui.js';

// How many past rollouts are listed per prefix, when showing all prefixes and when showing one.
const PAST_OF_ALL = 3;
const PAST_OF_ONE = 30;

// ---- State

/** @param {Bytes} prefix selects the rules that overlap it */
export const rolloutSources = prefix => ({
  prefix,
  /** @type {Source<RolloutStatus>} */
  status: new Source('holdfast/rollout/status',
    {prefix: btoa(prefix), past: prefix ? PAST_OF_ONE : PAST_OF_ALL, serializable: true}),
  /** @type {Map<Int64, {version: string, source: Source<Reply & Diff>}>} the open diffs */
  diffs: new Map(),
});
/** @typedef {ReturnType<typeof rolloutSources>} Rollouts */

/** @returns {Source<RolloutStatus>} for the Cluster tab */
export const currentRollouts = () =>
  new Source('holdfast/rollout/status', {serializable: true, limits: true});

/** @param {Rollout} rollout */
const stateOf = rollout => rollout.state ?? 'WAITING';

/** @param {RolloutStatus} [status] */
const allOf = status => status?.prefixes?.flatMap(staged => staged.rollouts ?? []) ?? [];

/** @param {Rollouts} view @param {boolean} force */
export async function refreshRollouts(view, force) {
  await view.status.load(force);
  for (const rollout of allOf(view.status.data)) {
    const open = view.diffs.get(rollout.id);
    if (open && open.version !== versionOf(rollout)) openDiff(view, rollout);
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
  const source = new Source('holdfast/change/diff', {prefix: rollout.scope, ...DIFF,
    from: {revision: num(revision) - 1}, to: {revision}, serializable: true});
  if (!revision) source.send = () => proposedDiff(rollout);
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
  const options = {revision: state === 'HALTED' ? base : undefined, serializable: true};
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
 * Explains a command, and sends it once the operator confirms it.
 * @param {Command} command @param {Rollout} rollout
 */
function steer({label, action, effect}, rollout) {
  const {id, prefix} = rollout;
  const dialog = new Dialog(`${label}: rollout ${id} of `, keyName(bytesOf(prefix)));
  dialog.show(effect, proposalLines(rollout));
  dialog.confirm(label, async why => {
    if (action === 'PUSH' && !why.trim()) {
      dialog.report('warn', 'A push needs a reason.');
      return null;
    }
    const step = stateOf(rollout) === 'TRYING' ? (rollout.step ?? 0) + 1 : 0;
    // A load balancer may send the call to a member of 0.13.0, which ignores the step of NEXT.
    const sent = action === 'NEXT' && step ? 'NEXT_AT_STEP' : action;
    /** @type {Steered} */
    let steered;
    try {
      steered = await call('holdfast/rollout/steer', {prefix, id, action: sent, why, step}, '');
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

/**
 * Returns the commands that are valid in the rollout's state, with the safe one first.
 * @param {Rollout} rollout @param {StagedPrefix} staged @returns {Command[]}
 */
function commandsFor(rollout, staged) {
  const state = stateOf(rollout), ahead = inProgress(staged);
  if (state === 'WATCHING') {
    return [{label: 'Revert', action: 'HALT', effect: h('p', 'The keys return to their previous ',
      'values for all readers. Keys that were changed again, or had a lease, stay as they are.')},
    {label: 'Confirm', action: 'CONFIRM',
      effect: h('p', 'The watch ends now, so a failure no longer reverts the change.')}];
  }
  if (state !== 'WAITING' && state !== 'TRYING') return [];
  /** @type {Command} */
  const halt = {label: 'Halt', action: 'HALT', effect: h('p', 'The change is dropped, and mirrors ',
    'that serve it return to the committed values. If it is committed before you confirm, and ',
    'still being watched, it is reverted.')};
  if (ahead !== rollout && ahead?.state === 'TRYING') return [halt];
  const endsWatch = ahead && ahead !== rollout && notice('warn',
    `This ends the watch of rollout ${ahead.id}, so a failure no longer reverts that one.`);
  const step = (rollout.step ?? 0) + 1;
  const approves = state === 'TRYING' && staged.progress?.awaits_approval;
  const next = state === 'WAITING' ? h('p', 'The rollout starts now, with its first step.') :
    approves ? h('p', 'The rollout goes on to its next step, or to the commit.') :
    step < (staged.progress?.steps ?? 0) ?
      h('p', `Step ${step} ends now, without waiting for its mirrors. Step ${step + 1} begins.`) :
      notice('warn', 'This is the last step, so the change is then committed for all readers.');
  return [halt, {label: approves ? 'Approve' : 'Next', action: 'NEXT', effect: [next, endsWatch]},
    {label: 'Push', action: 'PUSH', effect: [notice('warn', ['Push only in an emergency. The ',
      'change is committed for all readers now, and it is not reverted if mirrors fail.']),
    endsWatch]}];
}

// ---- The view

/** @param {Rollouts} view @param {StagedPrefix} staged @param {Rollout} rollout */
function rolloutEntry(view, staged, rollout) {
  const state = stateOf(rollout), diff = view.diffs.get(rollout.id);
  const toggle = () => {
    if (!view.diffs.delete(rollout.id)) openDiff(view, rollout);
    draw();
  };
  return el('li', {'data-id': rollout.id},
    h('div.row', h('h3', `Rollout ${rollout.id}`),
      h(`span.pill.${TONES[state] ?? ''}`, String(state).toLowerCase()),
      h('small', when(rollout.changed_ms)),
      h('span.actions',
        commandsFor(rollout, staged).map(command =>
          writeButton(command.label, () => steer(command, rollout))),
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
export function rolloutsView(view) {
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
