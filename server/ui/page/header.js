// What is shown above every view: the state of this member, and notices.

import {writeButton} from './dialog.js';
import {button, h, notice} from './dom.js';
import {age, cluster, mayWrite, me, memberLink, nameOf} from './member.js';
import {prefixLink} from './places.js';
import {abandon, isRejecting, restore, undoButton} from './revert.js';
import {count, span, text} from './text.js';

/** @param {() => unknown} logOut */
export function head(logOut) {
  const {overview, who} = cluster;
  const state = me()?.state;
  const [tone, words] = overview.error ? ['bad', 'No response'] : !state ? ['dim', ''] :
    state.leader ? ['good', ['Leader: ', nameOf(state.leader)]] : ['bad', 'No leader'];
  return h('div.row', words && h(`span.dot.${tone}`, words),
    state && h('small', 'connected to ', nameOf(me()?.id),
      !overview.error && ` · data ${age(state)}`),
    who.data?.user && h('span.pill', text(who.data.user)),
    sessionStorage.getItem('token') && button('Log out', logOut));
}

/** @type {Record<string, string>} */
const ALARMS = {
  NOSPACE: 'is out of space. The cluster rejects writes that add data.',
  CORRUPT: 'has data that differs from the other members’ data.',
};

/**
 * A member without a leader cannot always tell an outage from being cut off.
 * @param {MemberState} state @param {Member[]} members
 */
function leaderNotice(state, members) {
  const voters = members.filter(one => !one.role);
  const reached = voters.filter(one => one.state).length;
  const led = members.filter(one => one.state?.leader);
  /** @param {Member[]} others */
  const links = others => others.map((one, i) => [i > 0 && ', ', memberLink(one)]);
  return notice('bad', [h('b', 'This member has no leader, so writes are unavailable here. '),
    led.length ? ['It is cut off from the quorum, so use another member: ', links(led), '. '] :
    2 * reached > voters.length ? 'It reaches a quorum, which has not elected one yet. ' :
    [`It reaches ${reached} of ${voters.length} voters, which is no quorum. The others are down, `,
      'or it is cut off from them and they still work: try ',
      links(voters.filter(one => !one.state)), '. '],
    `You can still read this member’s data, which is ${age(state)}.`]);
}

/** @param {boolean} withRejections whether to name the clients that reject a change */
export function notices(withRejections) {
  const {overview, repairs} = cluster;
  const state = me()?.state;
  const rejecting = overview.data?.clients?.filter(isRejecting) ?? [];
  return [
    overview.error && notice('bad', [h('b', 'Cannot load this member’s status: '),
      text(overview.error.message), '.',
      overview.data && ` The data shown was loaded ${span(Date.now() - overview.at)} ago.`]),
    state && !state.leader && !overview.error && leaderNotice(state, overview.data?.members ?? []),
    overview.data?.alarms?.map(({memberID, alarm = ''}) =>
      notice('bad', [h('b', `Alarm ${alarm}: `), nameOf(memberID), ' ', ALARMS[alarm]])),
    overview.data?.critical_site && notice('warn', ['The cluster would lose its quorum if site ',
      h('b', text(overview.data.critical_site)), ' failed.']),
    !overview.error && repairs.error && !repairs.error.denied &&
      notice('warn', ['Cannot check for unfinished rollbacks: ', text(repairs.error.message), '.']),
    repairs.data?.repairs?.map(rollbackNotice),
    withRejections && rejecting.slice(0, 3).map(rejectionNotice),
  ];
}

/** @param {ClientGroup} group */
function rejectionNotice(group) {
  const {name, prefix, link: state, source, refused_revision: revision, refused_why: why} = group;
  const node = notice('warn', [h('b', text(name || 'unnamed')), ` rejects revision ${revision} of `,
    prefixLink(prefix), ': ', text(why)], undoButton(group));
  node.dataset.id = JSON.stringify([name, prefix, state, source]);
  return node;
}

/** @param {Repair} repair */
function rollbackNotice({prefix = '', to_revision: to, undo, keys_done: done, why, lost}) {
  const node = notice('warn', [h('b', `Unfinished ${undo ? 'undo' : 'rollback'}`), ' of ',
    prefixLink(prefix), ` to revision ${to}: ${count(done, 'key')} reverted so far. `,
    why && h('q', text(why)),
    lost && ' It cannot be resumed: that revision is no longer available.'],
  mayWrite({prefix}) && [
    !lost &&
      writeButton('Resume', () => restore('Resume', {prefix, resume: true}, {isRollback: !undo})),
    writeButton('Abandon', () => abandon(prefix))]);
  node.dataset.id = prefix;
  return node;
}
