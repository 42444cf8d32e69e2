// The Cluster tab shows the members, the problems and the clients.

import {Source} from './calls.js';
import {writeButton} from './dialog.js';
import {card, el, h, row, table} from './dom.js';
import {cluster, me, memberLink, nameOf} from './member.js';
import {prefixLink} from './places.js';
import {accept, isRejecting, undoButton} from './revert.js';
import {progressCard} from './rollouts.js';
import {num, size, span, text} from './text.js';

const SKEW_MS = 5000;
const OLD_MS = 5000;

/** @param {Member} one */
function memberRow(one) {
  const {id, state, role} = one;
  const name = [h('b', memberLink(one)),
    one === me() && h('small', ' (this member)'),
    state?.site && h('p', h('small', 'at ', text(state.site)))];
  if (!state) {
    return el('tr', {'data-id': id}, h('td', name), h('td', h('span.pill.bad', 'unreachable')),
      el('td', {colspan: '6'}, h('p.dim', text(one.silent_why))));
  }
  const skew = num(state.clock_ms) - num(me()?.state?.clock_ms ?? state.clock_ms);
  const [free, disk] = [num(state.disk_free_bytes), num(state.disk_total_bytes)];
  const old = state.age_ms === undefined || num(state.age_ms) > OLD_MS;
  return row(id, name,
    [state.leader === id ? h('span.pill.good', 'leader') :
      h('span.pill', role?.toLowerCase() ?? (state.leader ? 'follower' : 'voter')),
    state.paused && el('span.pill.bad', {title: 'Its disk is short of space'}, 'paused'),
    state.fenced &&
      el('span.pill.bad', {title: 'Its data differs from the other members’ data'}, 'fenced'),
    Math.abs(skew) > SKEW_MS && h('p.warn',
      `Its clock is ${span(Math.abs(skew), Math.round)} ${skew > 0 ? 'ahead' : 'behind'}`)],
    h(old ? 'p.warn' : 'p', state.age_ms ? `≤ ${span(num(state.age_ms))}` : 'unknown'),
    state.revision, size(state.store_bytes),
    disk > 0 && [h(free < disk / 10 ? 'span.warn' : 'span', size(free)),
      h('small', ` of ${size(disk)}`)],
    text(state.version),
    state.round_trips?.map(trip => h('p', h('small', nameOf(trip.member_id),
      ` ${span(num(trip.microseconds) / 1000)}`))));
}

/** @param {ClientGroup} group */
function clientRow(group) {
  const {name, prefix, link: state, source, refused_revision: refused} = group;
  const [low, high] = [num(group.lowest_revision), num(group.highest_revision)];
  const tone = state === 'disconnected' ? 'bad' : state === 'live' && !refused ? 'good' : 'warn';
  return row(JSON.stringify([name, prefix, state, source, !refused]),
    h('p', h('b', text(name || 'unnamed')),
      el('small', {title: group.peers?.join(', ')}, ` ×\u00a0${group.count}`)),
    h('p', prefixLink(prefix)),
    [h(`span.pill.${tone}`, text(state)),
      source && source !== 'mirror' && h('small', ' from ', text(source)),
      h('p', h('small', `last report ${span(Math.max(num(group.heard_ms_ago), 1000))} ago`)),
      group.disk_failing && h('p', h('small.warn', `${group.disk_failing} without a disk cache`))],
    low === high ? `${low}` : `${low} – ${high}`,
    refused && (isRejecting(group) ?
      h('p', h('span.warn', `Revision ${refused}: `), text(group.refused_why)) :
      h('p.dim', `Revision ${refused}, before it disconnected: `, text(group.refused_why))),
    isRejecting(group) && [undoButton(group),
      !group.ignores_accept && writeButton('Accept', () => accept(group)),
      h('p', h('small', 'Undo reverts the changes. ', group.ignores_accept ?
        'Accepting them would not help, because no guard is the cause.' :
        'Accept keeps them and lets every client apply them despite its guards.'))]);
}

/** @param {LimitedPrefix[]} [limited] */
function limitsCard(limited) {
  /** @type {(used: number, limit: number, show: (n: number) => string) => Child} */
  const use = (used, limit, show) => !limit ? show(used) :
    h(used >= limit ? 'span.bad' : used >= 0.8 * limit ? 'span.warn' : 'span',
      `${show(used)} of ${show(limit)} (${Math.floor(100 * used / limit)} %)`);
  /** @type {(value: number | undefined, off: number, unit: string) => string} */
  const guard = (value, off, unit) =>
    value === undefined ? '' : value === off ? 'off' : `${value} ${unit}`;
  return limited && card('limits', h('h2.grow', 'Limited prefixes'), table(
    ['Prefix', 'Size', 'Keys', 'Value limit', 'Writes/s', 'Bytes/s', 'Deletion guard',
      'Growth guard'],
    limited.map(({limits, bytes, keys, counting}) => row(limits.prefix,
      [prefixLink(limits.prefix), counting && h('small', ' still counting')],
      use(num(bytes), num(limits.max_bytes), size), use(num(keys), num(limits.max_keys), String),
      limits.max_value_bytes && size(limits.max_value_bytes), limits.max_writes_per_second,
      limits.max_bytes_per_second && size(limits.max_bytes_per_second),
      guard(limits.max_delete_percent, 100, '%'), guard(limits.max_growth, 0, 'times')))));
}

/** @param {Source<Overview>} doctor */
function doctorCards(doctor) {
  if (!doctor.data?.diagnosis) return null;
  const {summary, outlook, new_machines: newMachines, gaps} = doctor.data.diagnosis;
  const {limited} = doctor.data;
  return [
    card('problems', h('h2.grow', 'Problems'), doctor.statusLine(),
      limited && h('p.dim', 'This report is limited to what your permissions cover.'),
      summary?.map(one => h('p', h('b.warn', text(one.kind), ': '),
        text(`${one.text}. ${one.advice}`),
        one.command ? [': ', h('code', text(one.command))] : '.')) ??
        (limited ? h('p', 'That part has no problems.') : h('p.good', 'No problems found.')),
      gaps?.map(gap => h('p.dim', text(`Not examined: ${gap}.`)))),
    card('outlook', h('h2.grow', 'If all members failed now'),
      outlook?.map(one =>
        h(one.survives === 'no' ? 'p.bad' : one.ended_by ? 'p.warn' : 'p', text(one.text), '.')),
      newMachines?.map(one => h(one.starts === 'yes' ? 'p' : 'p.warn', text(one.text), '.')),
      h('p.dim',
        'Writes, and clients without a mirror, would fail at once.')),
  ];
}

/** @param {Source<RolloutStatus>} progress @param {Source<Overview>} doctor */
function clusterCards(progress, doctor) {
  const {data} = cluster.overview;
  if (!data) return !cluster.overview.error && h('p.dim', 'Loading…');
  const {members = [], clients} = data;
  const reachable = members.filter(one => one.state).length;
  return [
    card('members',
      [h('h2.grow', 'Members'), h('small', `${reachable} of ${members.length} reachable`)],
      table(['Name', 'Role', 'Data age', 'Revision', 'Store size', 'Disk free', 'Version',
        'Round trips'], members.map(memberRow))),
    doctorCards(doctor),
    progressCard(progress.data),
    limitsCard(progress.data?.limited),
    card('clients', [h('h2.grow', 'Clients'), h('small', 'as reported by their mirrors')],
      clients ? table(['Name', 'Prefix', 'Connection', 'Serving revision', 'Rejected', 'Actions'],
        clients.map(clientRow)) :
        h('p.dim', data.clients_denied ? 'Log in as a user to see clients.' :
          `No mirror ${data.limited ? 'that you may see ' : ''}has reported in the last two ` +
          'minutes.'),
      data.limited &&
        h('p.dim', 'This list is limited to the prefixes that you may read entirely.'),
      data.clients_cut && h('p.dim', 'This list is incomplete. Run holdfastctl clients for all.')),
  ];
}

/** @returns {View} */
export function clusterView() {
  /** @type {Source<RolloutStatus>} */
  const progress = new Source('holdfast/rollout/status', {serializable: true, limits: true});
  /** @type {Source<Overview>} */
  const doctor = new Source('holdfast/overview', {diagnose: true, allow_limited: true});
  return {
    tab: 'Cluster',
    refresh: force => [progress, doctor].forEach(source => source.load(force)),
    render: () => clusterCards(progress, doctor),
  };
}
