// The Keys tab shows the keys of a prefix, or one value, next to their history.

import {READ_MS, Source, call, page} from './calls.js';
import {writeButton} from './dialog.js';
import {VALUE_BYTES} from './diffs.js';
import {button, card, el, h} from './dom.js';
import {edit} from './edit.js';
import {historyCard, historyList} from './history.js';
import {cluster, mayWrite} from './member.js';
import {address, link} from './places.js';
import {
  HIDDEN_IN_LINES, KEY_BYTES, bytesOf, count, cut, decode, endOf, hexDump, keyName, keyText, num,
  octets, partsOf, size, text, typed,
} from './text.js';

const PAGE_KEYS = 200;
// Range and History scan the whole prefix, so one with more keys is reloaded only on request.
const LIVE_KEYS = 5000;
// A search reads this many keys at a time, and at most ten times as many.
const SEARCH_KEYS = 10000;

/** @type {Map<Bytes, Bytes | undefined>} maps a page's first key to the previous page's */
const pageBefore = new Map();

/** @param {Place} place */
function browse(place) {
  const one = place.key !== undefined;
  const prefix = place.key ?? place.keys ?? '';
  const scope = {prefix: btoa(prefix), one_key: one};
  const range = one ? {key: scope.prefix} : {
    key: btoa(place.from || prefix || '\0'), range_end: btoa(place.to || endOf(prefix) || '\0'),
    limit: PAGE_KEYS, keys_only: true,
  };
  return {
    ...historyList(scope, place), prefix,
    /** @type {Source<RangeReply>} */
    range: new Source('kv/range', {...range, serializable: true}),
    matches: /** @type {Source<Matches> | undefined} */ (undefined),
  };
}
/** @typedef {ReturnType<typeof browse>} Browser */

/** @param {Browser} browser */
const isLive = ({range, place}) =>
  !!range.data && num(range.data.count) <= LIVE_KEYS && !place.from;

/**
 * Finds the keys that contain `part`, among those that the user may read.
 * @param {Bytes} part @returns {Promise<Matches>}
 */
async function search(part) {
  /** @type {WhoAmI} */
  const {header, readable} = await call('holdfast/whoami', {with_readable: true});
  /** @type {Set<Bytes>} */
  const found = new Set();
  let read = 0, more = false;
  for (const {begin, end} of readable ? readable.intervals ?? [] : [{begin: '', end: ''}]) {
    for (let key = begin || btoa('\0'); key && !more;) {
      /** @type {RangeReply} */
      const reply = await call('kv/range', {key, range_end: end || btoa('\0'), limit: SEARCH_KEYS,
        keys_only: true, serializable: true});
      const keys = reply.kvs?.map(kv => bytesOf(kv.key)) ?? [];
      for (const one of keys.filter(one => one.includes(part))) found.add(one);
      read += keys.length;
      key = reply.more ? btoa(keys[keys.length - 1] + '\0') : '';
      more = found.size > PAGE_KEYS || (!!key && read >= 10 * SEARCH_KEYS);
    }
  }
  return {header, keys: [...found].sort().slice(0, PAGE_KEYS), more};
}

/** @param {Browser} browser @param {boolean} force reload everything, even a large prefix */
async function refreshKeys(browser, force) {
  const {place, range, history, diffs} = browser;
  const newest = num(cluster.overview.data?.header.revision), live = isLive(browser);
  /** @param {Source<Reply>} source */
  const isDue = ({error, data}) =>
    force || (error ? !error.denied : live && num(data?.header.revision) < newest);
  if (isDue(history)) history.load(force);
  if (force) for (const {source} of diffs.values()) source.load(force);
  if (isDue(range)) await range.load(force);
  // A text that begins no key is looked for inside the keys. That is repeated only on request.
  const findsNone = range.error?.denied || (range.data && !range.data.kvs);
  if (!place.keys || place.from || !findsNone || (browser.matches && !force)) return;
  browser.matches = browser.matches ?? new Source(() => search(browser.prefix));
  browser.matches.load(force);
}

/**
 * Links each part of a key to the prefix that ends with it. Parts that are shared with `above`, the
 * previous key in the list, are not tab stops.
 * @param {Bytes} key @param {Bytes} prefix what is left out @param {Bytes} above
 */
function keyLinks(key, prefix, above, last = /** @type {Place} */ ({key})) {
  let path = prefix.slice(0, prefix.lastIndexOf('/') + 1);
  if (path === key) path = '';
  const parts = partsOf(key.slice(path.length));
  const long = key.length - path.length > KEY_BYTES;
  return h('code', parts.map((part, i) => {
    path += part;
    if (i === parts.length - 1) return link(last, keyText(part), long && '…');
    const same = above.startsWith(path);
    return el(same ? 'a.same' : 'a', {href: address({keys: path}), tabindex: same && '-1'},
      keyText(part));
  }));
}

/**
 * Links to a range that the user may read. It is shown when a wider prefix is denied (Page U2).
 * @param {Interval} range
 */
function readableLink(range) {
  const [from, to] = [bytesOf(range.begin), bytesOf(range.end)];
  if (to === from + '\0') return link({key: from}, keyName(from));
  if (to === endOf(from)) return link({keys: from}, keyName(from));
  return link({keys: '', from, to}, keyName(from || '\0'), ' up to ', to ? keyName(to) : 'the end');
}

/** @param {Source<Matches>} matches */
function matchLines(matches) {
  const keys = matches.data?.keys ?? [];
  return [matches.statusLine(),
    keys.length > 0 && [h('p.dim', 'These keys contain the text:'),
      el('ul.keys', {id: 'matches'}, keys.map((key, i) =>
        el('li', {'data-id': btoa(key)}, keyLinks(key, '', keys[i - 1] ?? ''))))],
    matches.data?.more &&
      h('p.dim', 'The search has stopped early, so more keys may contain the text.')];
}

/** @param {Browser} browser */
function keysCard({place, prefix, range, matches}) {
  const {data} = range;
  const keys = data?.kvs?.map(kv => bytesOf(kv.key)) ?? [];
  const last = keys[keys.length - 1] ?? '';
  const folder = last.slice(0, last.indexOf('/', prefix.length + 1) + 1);
  /** @type {(label: string, from: Bytes | undefined, title?: string) => Child} */
  const pager = (label, from, title) => button(label, () => {
    if (from && from > (place.from ?? '')) pageBefore.set(from, place.from);
    location.hash = address({...place, from});
  }, {title});
  const {from = ''} = place;
  const readable = range.error?.denied && cluster.who.data?.readable?.intervals;
  return card('keys',
    [h('h2.grow',
      data ? [count(data.count, 'key'), from && h('small', ' from this page on')] : 'Keys'),
      pageBefore.has(from) ? pager('Previous', pageBefore.get(from)) :
        from && !place.to && pager('First', undefined),
      (data?.more || (from && !data)) && pager('Next', data ? last + '\0' : from),
      data?.more && endOf(folder) &&
        pager('Skip', endOf(folder), `Skip the rest of ${typed(folder)}`)],
    readable ? [h('p.dim', 'You have permission to read only these keys:'),
      h('ul.keys', readable.map(one => h('li', readableLink(one))))] : range.statusLine(),
    data && (!keys.length ? h('p.dim', 'No keys found.') : h('ul.keys', keys.map((key, i) =>
      el('li', {'data-id': data.kvs?.[i].key}, keyLinks(key, prefix, keys[i - 1] ?? ''))))),
    matches && !keys.length && matchLines(matches));
}

/** @param {Bytes} bytes */
function download(bytes) {
  const href = URL.createObjectURL(new Blob([octets(bytes)], {type: 'application/octet-stream'}));
  el('a', {href, download: 'value.bin'}).click();
  setTimeout(() => URL.revokeObjectURL(href), READ_MS);
}

/** @param {Browser} browser */
function valueCard({range}) {
  const kv = range.data?.kvs?.[0];
  const title = h('h2.grow', 'Value');
  if (!kv) {
    return card('value', title, range.statusLine(), range.data && h('p.dim', 'Key not found.'));
  }
  const bytes = bytesOf(kv.value);
  const large = bytes.length > VALUE_BYTES;
  const shown = large ? cut(bytes, 2048) : bytes;
  const string = decode(shown);
  // A text field would silently turn each carriage return into a line feed.
  const fixed = bytesOf(kv.key).startsWith('holdfast/') ? 'The members maintain this key.' :
    large ? 'This value is large, so only its beginning is shown.' :
    string === null ? 'This value is not valid UTF-8, so it is shown in hex.' :
      string.includes('\r') && 'This value contains carriage returns.';
  return card('value',
    [title, button('Download', () => download(bytes)),
      !fixed && mayWrite({prefix: kv.key, one_key: true}) && writeButton('Edit', () => edit(kv))],
    range.statusLine(), fixed && h('p.dim', fixed, ' It cannot be edited here.'),
    bytes && el('pre.value', {tabindex: '0'},
      text(string ?? hexDump(shown), HIDDEN_IN_LINES)),
    h('p', h('small', `${size(bytes.length)} · revision ${kv.mod_revision} · `,
      `version ${kv.version} · created in revision ${kv.create_revision}`,
      kv.lease && ` · lease ${BigInt(kv.lease).toString(16)}`,
      kv.holdfast_expires &&
        ` · expires ${new Date(num(kv.holdfast_expires) * 1000).toISOString()}`,
      kv.holdfast_metadata && ` · ${size(bytesOf(kv.holdfast_metadata).length)} of metadata`)));
}

/** @param {Browser} browser */
function keysCards(browser) {
  const {place, prefix, range, scope} = browser;
  return [
    el('nav.row', {'aria-label': 'Path'},
      h('span.grow', link({keys: ''}, 'All keys'), prefix && [h('span.dim', ' › '),
        keyLinks(prefix, '', '', scope.one_key ? {key: prefix} : {keys: prefix})]),
      range.data && !isLive(browser) && h('small', `As of revision ${range.data.header.revision}`),
      button('Refresh', () => page.refresh(true))),
    h('div.columns', place.key === undefined ? keysCard(browser) : valueCard(browser),
      historyCard(browser)),
  ];
}

/** @param {Place} place @returns {View} */
export function keysView(place) {
  const browser = browse(place);
  return {
    tab: 'Keys',
    refresh: force => refreshKeys(browser, force),
    render: () => keysCards(browser),
  };
}
