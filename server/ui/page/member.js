// What every view knows of this member, of the others, and of the user.

import {Source} from './calls.js';
import {el, flat} from './dom.js';
import {bytesOf, endOf, num, span, text} from './text.js';

const clusterSources = () => ({
  /** @type {Source<WhoAmI>} */
  who: new Source('holdfast/whoami', {with_readable: true}),
  /** @type {Source<Overview>} */
  overview: new Source('holdfast/overview', {with_clients: true, allow_limited: true}),
  /** @type {Source<Repairs>} */
  repairs: new Source('holdfast/change/repairs'),
});

export const cluster = clusterSources();

/** Drops what was loaded for the last user. */
export const forgetCluster = () => Object.assign(cluster, clusterSources());

/** @param {Int64} [id] */
const member = id => cluster.overview.data?.members?.find(one => one.id === id);
/** The member that serves this page. */
export const me = () => member(cluster.overview.data?.header.member_id);
export const leaderless = () => !!me()?.state && !me()?.state?.leader;
/** @param {Int64} [id] */
export const nameOf = id => text(member(id)?.name || BigInt(id ?? 0).toString(16));

/**
 * Links to another member's web UI. Members report their own URLs, so only http(s) is linked.
 * @param {Member} one
 */
export function memberLink(one) {
  const origin =
    one.client_urls?.map(url => /^https?:\/\/[\w.:[\]-]+(?=\/|$)/.exec(url)?.[0]).find(Boolean);
  return origin && one !== me() ? el('a', {href: `${origin}/ui/`}, nameOf(one.id)) : nameOf(one.id);
}

/** @param {MemberState} state */
export const age = ({age_ms: ms}) =>
  ms === undefined ? 'of unknown age' : `at most ${span(Math.max(num(ms), 1000))} old`;

/**
 * Returns whether the user may write a key or a prefix. The member decides (Page U2), so this
 * serves only to leave out buttons.
 * @param {Scope} scope
 */
export function mayWrite({prefix, one_key: one}) {
  const {writable} = cluster.who.data ?? {};
  if (!writable) return true;
  let from = bytesOf(prefix) || '\0';
  const to = one ? from + '\0' : endOf(bytesOf(prefix));
  const ranges = (writable.intervals ?? []).map(({begin, end}) => [bytesOf(begin), bytesOf(end)]);
  for (const [begin, end] of ranges.sort(([a], [b]) => a < b ? -1 : 1)) {
    if (begin > from) return false;
    if (!end || (to && end >= to)) return true;
    if (end > from) from = end;
  }
  return false;
}

/** @param {Int64} [ms] */
export function when(ms) {
  const date = new Date(num(ms));
  if (!num(ms) || isNaN(+date)) return null;
  const ago = num(me()?.state?.clock_ms ?? Date.now()) - +date;
  return el('time', {title: date.toISOString()}, date.toLocaleString('sv'),
    ago >= 60e3 && ` (${span(ago, Math.floor)} ago)`);
}

/**
 * Shows who made a change, and when.
 * @param {Note} [note]
 */
export function author(note) {
  const parts = flat([text(note?.user || note?.certificate), text(note?.from), when(note?.at_ms)])
    .filter(part => part instanceof Node && part.textContent);
  return parts.length ? parts.map((part, i) => [i > 0 && ' · ', part]) : 'author unknown';
}
