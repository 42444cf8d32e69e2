// The web UI (docs/internals/web-ui.md). server/ui/types.d.ts has the types. Each Source keeps its
// last response. draw() renders the whole view from them, and patches the DOM.

import {
  currentRollouts, progressCard, refreshRollouts, rolloutSources, rolloutsView,
} from './rollouts.js';

// For rollouts.js.
export {
  DIFF, Dialog, Source, author, button, bytesOf, call, callError, card, count, difference,
  differences, draw, el, endOf, h, keyName, leaderless, link, notice, num, prefixLink, size, span,
  text, when, writeButton,
};

const POLL_MS = 2000;
const READ_MS = 30000;
const WRITE_MS = 20000;
const PAGE_KEYS = 200;
const PAGE_REVISIONS = 20;
const REJECTED_READ = 1000;
const REJECTED_SHOWN = 10;
// Range and History scan the whole prefix, so one with more keys is reloaded only on request.
const LIVE_KEYS = 5000;
const VALUE_BYTES = 65536;
const KEY_BYTES = 512;
const KEY_PARTS = 16;
const WHY_BYTES = 256;
// How long the page waits for mirrors to report what they do with a write.
const VERDICT_POLLS = 10, VERDICT_POLL_MS = 400;
const MARKED_ESCAPES = 500;
const DIFF = {limit: 20, max_value_bytes: VALUE_BYTES};
const DIFF_LINES = 300;
const DIFF_CELLS = 4e6;
const SKEW_MS = 5000;
const OLD_MS = 5000;

// ---- Elements

/** @param {string} id */
const $ = id => /** @type {HTMLInputElement} */ (document.getElementById(id));

/** @type {(child: Child) => (Node | string)[]} */
const flat = child => Array.isArray(child) ? child.flatMap(flat) : child ? [child] : [];

/**
 * Creates an element from a name like 'tag.class'. Strings become text nodes (Page U3).
 * @param {string} name @param {Props} props @param {Child[]} children
 */
function el(name, props, ...children) {
  const [tag, ...classes] = name.split('.');
  const node = document.createElement(tag);
  node.classList.add(...classes.filter(Boolean));
  for (const [key, value] of Object.entries(props)) {
    if (typeof value === 'function') node.onclick = value;
    else if (value) node.setAttribute(key, String(value));
  }
  node.append(...flat(children));
  return node;
}

/** @type {(name: string, ...children: Child[]) => HTMLElement} */
const h = (name, ...children) => el(name, {}, children);

/** @param {Node} node */
const identity = node => node.nodeName + (node instanceof HTMLElement ? node.dataset.id : '');

/**
 * Updates only the nodes that differ, to keep focus and selection. `data-id` identifies siblings.
 * @param {Node} parent @param {Child} children
 */
function patch(parent, children) {
  const old = [...parent.childNodes];
  const nodes = flat(children).map(child => {
    const fresh = typeof child === 'string' ? new Text(child) : child;
    const at = old.findIndex(node => identity(node) === identity(fresh));
    if (at < 0) return fresh;
    const [kept] = old.splice(at, 1);
    if (kept instanceof HTMLElement && fresh instanceof HTMLElement) {
      for (const name of kept.getAttributeNames()) {
        if (!fresh.hasAttribute(name)) kept.removeAttribute(name);
      }
      for (const {name, value} of fresh.attributes) {
        if (kept.getAttribute(name) !== value) kept.setAttribute(name, value);
      }
      kept.onclick = fresh.onclick;
      patch(kept, [...fresh.childNodes]);
    } else if (kept.nodeValue !== fresh.nodeValue) {
      kept.nodeValue = fresh.nodeValue;
    }
    return kept;
  });
  for (const node of old) node.remove();
  /** @type {Node | null} */
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @type {(label: string, onclick: () => unknown, props?: Props) => HTMLElement} */
const button = (label, onclick, props) =>
  el('button.small', {'type': 'button', 'data-id': label, onclick, ...props}, label);

/** @type {(tone: string, words: Child, ...buttons: Child[]) => HTMLElement} */
const notice = (tone, words, ...buttons) => h(`div.notice.row.${tone}`, h('p', words), buttons);

// ---- Bytes and text (Page U3)

const DECODER = new TextDecoder('utf-8', {fatal: true, ignoreBOM: true});
// Matches characters that are invisible, look like a space, or reorder other characters.
const HIDDEN = /((?:(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}])+)/u;
const HIDDEN_IN_LINES = /((?:(?![ \t\n])[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}])+)/u;

/** @type {(base64?: Base64) => Bytes} */
const bytesOf = (base64 = '') => atob(base64);
/** @param {Bytes} bytes */
const octets = bytes => Uint8Array.from(bytes, c => c.charCodeAt(0));
/** @param {string} string */
const encode = string =>
  Array.from(new TextEncoder().encode(string), b => String.fromCharCode(b)).join('');
/** @param {string} c */
const hex = (c, digits = 2) => (c.codePointAt(0) ?? 0).toString(16).padStart(digits, '0');
/** @param {Bytes} bytes */
const hexEscaped = bytes => bytes.replace(/[^]/g, c => '\\x' + hex(c));
/** @type {(all: string, digits: string) => Bytes} */
const unhex = (_, digits) => String.fromCharCode(parseInt(digits, 16));

/** @param {Bytes} bytes @returns {string | null} null if it is not UTF-8 */
function decode(bytes) {
  try {
    return DECODER.decode(octets(bytes));
  } catch {
    return null;
  }
}

/** @param {string} run */
const escaped = run =>
  run.replace(/[^]/gu, c => c.length > 1 ? `\\u{${hex(c)}}` : '\\u' + hex(c, 4));

/** Renders untrusted text. Escapes are highlighted, so that they differ from typed ones. */
function text(string = '', hidden = HIDDEN, escape = escaped) {
  const runs = string.split(hidden).map((run, i) => i % 2 ? escape(run) : run);
  if (runs.length > 2 * MARKED_ESCAPES) return h('bdi.escape', runs.join(''));
  return h('bdi', runs.map((run, i) => i % 2 ? h('span.escape', run) : run));
}

/** @param {Bytes} bytes */
function keyText(bytes) {
  const string = decode(bytes);
  return string === null ? text(bytes, /([^ -~]+)/, hexEscaped) : text(string);
}

/**
 * Truncates at a UTF-8 character boundary.
 * @param {Bytes} bytes @param {number} most
 */
function cut(bytes, most) {
  let end = most;
  while (end > most - 3 && (bytes.charCodeAt(end) & 0xc0) === 0x80) end--;
  return bytes.slice(0, end);
}

/** @param {Bytes} key */
function partsOf(key) {
  const parts = cut(key, KEY_BYTES).match(/\/*[^/]+\/?|\/+/g) ?? [];
  return parts.concat(parts.splice(KEY_PARTS).join('') || []);
}

/** @param {Bytes} key */
const keyName = key =>
  key ? h('code', partsOf(key).map(keyText), key.length > KEY_BYTES && '…') : 'all keys';

/**
 * Formats a key as a user would type it into the prefix field.
 * @param {Bytes} bytes
 */
function typed(bytes) {
  const safe = bytes.replace(/\\(?=x[0-9a-f]{2})/gi, hexEscaped);
  const runs = decode(safe)?.split(HIDDEN).map((run, i) => i % 2 ? hexEscaped(encode(run)) : run);
  return runs?.join('') ?? safe.replace(/[^ -~]/g, hexEscaped);
}

/** @param {Bytes} bytes */
const hexDump = bytes =>
  (bytes.match(/[^]{1,16}/g) ?? []).map(row => Array.from(row, c => hex(c)).join(' ')).join('\n');

/**
 * Returns the first key after all keys with this prefix, or '' if there is none.
 * @param {Bytes} prefix
 */
function endOf(prefix) {
  let n = prefix.length;
  while (prefix[n - 1] === '\xff') n--;
  return n ? prefix.slice(0, n - 1) + String.fromCharCode(prefix.charCodeAt(n - 1) + 1) : '';
}

// ---- Numbers and times

/** @param {Int64 | number} [n] */
const num = n => Number(n ?? 0);
/** @type {(n: Int64 | number | undefined, noun: string) => string} */
const count = (n, noun) => `${num(n).toLocaleString('en')} ${noun}${num(n) === 1 ? '' : 's'}`;

/** @param {Int64 | number} [bytes] */
function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(num(bytes) || 1) / 10));
  return power ? `${(num(bytes) / 1024 ** power).toFixed(1)} ${' KMGT'[power]}iB` :
    `${num(bytes)} B`;
}

/**
 * Formats a duration. It rounds up by default, because an age is an upper bound.
 * @param {number} ms
 */
function span(ms, round = Math.ceil) {
  if (ms < 1000) return `${round(ms)} ms`;
  if (ms < 120e3) return `${round(ms / 1000)} s`;
  if (ms < 7200e3) return `${round(ms / 60e3)} min`;
  return ms < 172800e3 ? `${round(ms / 3600e3)} h` : `${round(ms / 86400e3)} days`;
}

/** @param {Int64} [ms] */
function when(ms) {
  const date = new Date(num(ms));
  if (!num(ms) || isNaN(+date)) return null;
  const ago = num(me()?.state?.clock_ms ?? Date.now()) - +date;
  return el('time', {title: date.toISOString()}, date.toLocaleString('sv'),
    ago >= 60e3 && ` (${span(ago, Math.floor)} ago)`);
}

// ---- Calls

class CallError extends Error {
  /** @param {number} code the gRPC code, or 0 without a response @param {string} message */
  constructor(code, message) {
    const words = message.replace(/^(etcdserver|holdfast): /, '');
    super(code === 7 && !words.startsWith('permission denied: ') ? 'permission denied' : words);
    this.denied = code === 7;
    // Whether a write may have taken effect despite the error.
    this.unknown = [0, 1, 2, 4, 13, 14].includes(code) &&
      !/: no leader$|RIGHTS_TOO_OLD|login is newer|nothing was changed$/.test(message);
  }
}

/** @param {unknown} error */
const callError = error => error instanceof CallError ? error : new CallError(0, String(error));

/**
 * Sends a request to the JSON gateway. Throws a CallError if it fails.
 * @param {string} path @param {object} request @param {string} [why] the reason, for writes only
 * @returns {Promise<any>}
 */
async function call(path, request, why) {
  const token = sessionStorage.getItem('token');  // Page U2
  const timeout = why === undefined ? READ_MS : WRITE_MS;
  const headers = new Headers({'Content-Type': 'application/json'});
  if (token) headers.set('Authorization', token);
  if (why) headers.set('Grpc-Metadata-holdfast-why', percent(encode(why)));
  const signal = /** @type {any} */ (AbortSignal).timeout(timeout);
  let response, body;
  try {
    response = await fetch(`../v3/${path}`,
      {method: 'POST', headers, body: JSON.stringify(request), signal});
    body = await response.text();
  } catch {
    throw new CallError(0, signal.aborted ? `no response in ${span(timeout)}` : 'no connection');
  }
  if (response.ok) return JSON.parse(body);
  const {code, message} = body.startsWith('{') ? JSON.parse(body) :
    {code: 0, message: `HTTP ${response.status}: ${body.slice(0, 200)}`};
  const needsLogin = code === 16 || /user name is empty|auth store is old/.test(message);
  if (needsLogin && !loggedOut && token === sessionStorage.getItem('token')) {
    logOut(token ? 'Your session has expired. Log in again.' : '');
  }
  throw new CallError(code, message);
}

/**
 * Loads one request, and keeps the last response while newer attempts fail (Page U1).
 * @template {Reply} T
 */
class Source {
  /** @param {string} path @param {object} request */
  constructor(path, request) {
    this.send = () => call(path, request);
    /** @type {T | undefined} */
    this.data = undefined;
    /** @type {CallError | undefined} */
    this.error = undefined;
    this.at = 0;
    this.busy = this.again = false;
  }

  /** @param {boolean} [force] load again even if a request is in flight */
  async load(force = false) {
    this.again = this.again || force;
    if (this.busy) return;
    this.busy = true;
    this.again = false;
    const slow = setTimeout(() => {
      this.error = new CallError(0, 'no response yet');
      draw();
    }, POLL_MS);
    try {
      this.data = await this.send();
      this.error = undefined;
      this.at = Date.now();
    } catch (error) {
      this.error = callError(error);
      if (this.error.denied) this.data = undefined;
    }
    clearTimeout(slow);
    this.busy = false;
    if (this.again) this.load();
    draw();
  }

  statusLine() {
    if (this.error?.denied) return h('p.dim', 'You do not have permission to read this.');
    if (!this.error) return !this.data && h('p.dim', 'Loading…');
    return h('p.warn', 'Loading failed: ', text(this.error.message), '.',
      this.data && ` The data shown was loaded ${span(Date.now() - this.at)} ago.`);
  }
}

// ---- State

const clusterSources = () => ({
  /** @type {Source<WhoAmI>} */
  who: new Source('holdfast/whoami', {with_readable: true}),
  /** @type {Source<Overview>} */
  overview: new Source('holdfast/overview', {with_clients: true}),
  /** @type {Source<Repairs>} */
  repairs: new Source('holdfast/change/repairs', {}),
});

/**
 * Creates the state of the Keys tab, or returns null if `place` is another tab.
 * @param {Place} place
 */
function browse(place) {
  const one = place.key !== undefined;
  const prefix = place.key ?? place.keys;
  if (prefix === undefined) return null;
  const scope = {prefix: btoa(prefix), one_key: one};
  const range = one ? {key: scope.prefix} : {
    key: btoa(place.from || prefix || '\0'), range_end: btoa(place.to || endOf(prefix) || '\0'),
    limit: PAGE_KEYS, keys_only: true,
  };
  return {
    place, prefix, scope,
    /** @type {Source<RangeReply>} */
    range: new Source('kv/range', {...range, serializable: true}),
    /** @type {Source<HistoryReply>} */
    history: new Source('holdfast/change/history',
      {...scope, before: place.before, limit: PAGE_REVISIONS, keys: 5, serializable: true}),
    /** @type {Map<Int64, Source<Reply & Diff>>} the revisions whose diff is open */
    diffs: new Map(),
  };
}
/** @typedef {NonNullable<ReturnType<browse>>} Browser */

let cluster = clusterSources();
/** @type {Browser | null} */
let browser = null;
/** @type {import('./rollouts.js').Rollouts | null} */
let rollouts = null;
/** @type {Source<RolloutStatus> | null} for the Cluster tab */
let progress = null;
/** @type {Source<Overview> | null} likewise */
let doctor = null;
let loggedOut = false;
/** @type {{key: Base64, value: string} | null} an edit that was closed, and not saved */
let draft = null;
/** @type {Map<Bytes, Bytes | undefined>} maps a page's first key to the previous page's */
const pageBefore = new Map();

/** @param {Int64} [id] */
const member = id => cluster.overview.data?.members?.find(one => one.id === id);
/** The member that serves this page. */
const me = () => member(cluster.overview.data?.header.member_id);
const leaderless = () => !!me()?.state && !me()?.state?.leader;
/** @param {Int64} [id] */
const nameOf = id => text(member(id)?.name || BigInt(id ?? 0).toString(16));

/** @param {Bytes} bytes */
const percent = bytes => bytes.replace(/[^\w/.~:-]/g, c => '%' + hex(c));

/** @param {Place} place */
const address = place => '#' + Object.entries(place).filter(([, value]) => value !== undefined)
  .map(([name, value]) => `${name}=${percent(value)}`).join('&');

/** @type {(place: Place, ...children: Child[]) => HTMLElement} */
const link = (place, ...children) => el('a', {href: address(place)}, children);

function navigate() {
  const fields = [...location.hash.matchAll(/[#&](keys?|from|to|before|rollouts)=([^&]*)/g)];
  /** @type {Place} */
  const place = Object.fromEntries(fields.map(([, name, value]) =>
    [name, encode(value).replace(/%([0-9a-f]{2})/gi, unhex)]));
  browser = browse(place);
  rollouts = browser || place.rollouts === undefined ? null : rolloutSources(place.rollouts);
  progress = browser || rollouts ? null : currentRollouts();
  doctor = progress && new Source('holdfast/overview', {diagnose: true});
  $('prefix').value = typed(browser?.prefix ?? '');
  refresh(true);
  draw();
}

/** @param {boolean} [force] reload everything, even a large prefix */
function refresh(force = false) {
  if (loggedOut) return;
  for (const source of Object.values(cluster)) source.load(force);
  if (rollouts) refreshRollouts(rollouts, force);
  progress?.load(force);
  doctor?.load(force);
  if (!browser) return;
  const newest = num(cluster.overview.data?.header.revision);
  const live = isLive(browser);
  for (const source of [browser.range, browser.history]) {
    // The history is not reloaded while a diff is open, so that the diff does not move.
    const behind = num(source.data?.header.revision) < newest &&
      (source === browser.range || !browser.diffs.size);
    if (force || (source.error ? !source.error.denied : live && behind)) source.load(force);
  }
}

/** @param {Browser} browser */
const isLive = ({range, place}) =>
  !!range.data && num(range.data.count) <= LIVE_KEYS && !place.from;

/** @param {string} why */
function logOut(why) {
  sessionStorage.removeItem('token');
  loggedOut = true;
  for (const dialog of document.querySelectorAll('dialog')) dialog.close();
  cluster = clusterSources();
  browser = rollouts = progress = doctor = null;
  $('refused').textContent = why;
  draw();
  $('name').focus();
}

async function logIn() {
  try {
    const request = {name: $('name').value, password: $('password').value};
    sessionStorage.setItem('token', (await call('auth/authenticate', request)).token);
    $('password').value = '';
    loggedOut = false;
    navigate();
    $('main').focus();
  } catch (error) {
    patch($('refused'), ['Login failed: ', text(callError(error).message)]);
  }
}

// ---- Diffs

/**
 * Diffs two lists of lines by their longest common subsequence.
 * @param {string[]} a @param {string[]} b
 */
function compare(a, b) {
  let head = 0, n = a.length, m = b.length;
  while (head < n && head < m && a[head] === b[head]) head++;
  while (n > head && m > head && a[n - 1] === b[m - 1]) n--, m--;
  const width = m - head + 1, cells = (n - head + 1) * width;
  // With too many lines, all are shown as removed and added, which is longer but still correct.
  const common = new Uint16Array(cells > DIFF_CELLS ? 0 : cells);
  /** @type {(i: number, j: number) => number} */
  const at = (i, j) => (i - head) * width + j - head;
  for (let i = n - 1; common.length && i >= head; i--) {
    for (let j = m - 1; j >= head; j--) {
      common[at(i, j)] = a[i] === b[j] ? common[at(i + 1, j + 1)] + 1 :
        Math.max(common[at(i + 1, j)], common[at(i, j + 1)]);
    }
  }
  /** @type {Line[]} */
  const lines = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (i < head || (i >= n && j >= m) || (i < n && j < m && a[i] === b[j])) {
      lines.push([' ', a[i++]]);
      j++;
    } else if (j >= m || (i < n && !(common[at(i + 1, j)] < common[at(i, j + 1)]))) {
      lines.push(['-', a[i++]]);
    } else {
      lines.push(['+', b[j++]]);
    }
  }
  return lines;
}

/** @param {string} sign */
const toneOf = sign => ({'+': 'good', '-': 'bad', '~': 'warn'})[sign] ?? 'dim';

/**
 * Highlights the part of a line that differs, because a value is often one long line.
 * @param {string} line @param {string} [other] its counterpart on the other side
 */
function lineText(line, other) {
  if (!other) return text(line, HIDDEN_IN_LINES);
  const [a, b] = [line, other].map(one => one.split(/\b/));
  const most = Math.min(a.length, b.length);
  let head = 0, tail = 0;
  while (head < most && a[head] === b[head]) head++;
  while (head + tail < most && a[a.length - 1 - tail] === b[b.length - 1 - tail]) tail++;
  const [start, middle, end] = [a.splice(0, head), a.splice(0, a.length - tail), a]
    .map(p => text(p.join(''), HIDDEN_IN_LINES));
  return h('span', start, head + tail > 0 ? h('mark', middle) : middle, end);
}

/** @param {(Bytes | undefined)[]} values before and after */
function lineDiff(values) {
  const binary = values.some(value => decode(value ?? '') === null);
  const texts = values.map(value => value && (binary ? hexDump(value) : decode(value)));
  const ended = texts.every(one => one?.endsWith('\n') ?? true);
  const [a, b] = texts.map(one => one?.slice(0, ended ? -1 : undefined).split('\n') ?? []);
  const lines = compare(a, b);
  const near = lines.map((_, i) => lines.slice(Math.max(0, i - 3), i + 4).some(l => l[0] !== ' '));
  const rows = lines.map((line, i) => near[i] ? line : near[i - 1] || !i ? [' ', '⋯'] : [])
    .filter(row => row.length);
  // Pairs up the lines where a run of removed lines is followed by as many added ones.
  /** @type {string[]} */
  const partners = [];
  const signs = rows.map(([sign]) => sign).join('');
  for (const {index = 0, 1: {length}, 2: added} of signs.matchAll(/(-+)(\+*)/g)) {
    for (let i = index; length === added.length && i < index + length; i++) {
      [partners[i], partners[i + length]] = [rows[i + length][1], rows[i][1]];
    }
  }
  return [
    h('pre', rows.slice(0, DIFF_LINES).map(([sign, line], i) =>
      h(`div.${toneOf(sign)}`, h('span.sign', sign), lineText(line, partners[i])))),
    binary && h('p.dim', 'Shown in hex because the value is not valid UTF-8.'),
    rows.length > DIFF_LINES &&
      h('p.warn', `${count(rows.length - DIFF_LINES, 'more line')} not shown.`),
  ];
}

/** @type {(name: Child, before?: Int64 | false, after?: Int64 | false) => Child} */
function changeLine(name, before, after) {
  const sign = !before ? '+' : !after ? '-' : '~';
  return h('div.row', h('span.grow', h(`span.sign.${toneOf(sign)}`, sign), name),
    h('small', before ? size(before) : 'new', ' → ', after ? size(after) : 'deleted'));
}

/** @type {WeakMap<Difference, Node>} caches the rendered diffs for draw() */
const compared = new WeakMap();

/** @param {Difference} change */
function difference(change) {
  const {key, before, after} = change;
  const sides = [before, after];
  const node = compared.get(change) ?? h('div.diff',
    changeLine(keyName(bytesOf(key)), before && (before.size ?? '0'), after && (after.size ?? '0')),
    sides.some(side => num(side?.size) > bytesOf(side?.value).length) ?
      h('p.dim', `Values larger than ${size(VALUE_BYTES)} are not compared here.`) :
      before && after && before.value === after.value ? h('p.dim', 'The value is unchanged.') :
        lineDiff(sides.map(side => side && bytesOf(side.value))),
    before && after && before.lease !== after.lease && h('p.dim', 'The lease changed.'),
    before && after && before.expires !== after.expires && h('p.dim', 'The expiry changed.'),
    before && after && before.metadata !== after.metadata && h('p.dim', 'The metadata changed.'));
  compared.set(change, node);
  return node.cloneNode(true);
}

/** @param {Tally} [tally] */
const total = tally => num(tally?.added) + num(tally?.changed) + num(tally?.removed);

/** @param {Diff} diff */
function differences({differences: first = [], tally}) {
  const rest = total(tally) - first.length;
  return [first.map(difference),
    rest > 0 &&
      h('p.dim', `${count(rest, 'more key')} not shown. Use holdfastctl diff to see all.`)];
}

/**
 * Shows who made a change, and when.
 * @param {Note} [note]
 */
function author(note) {
  const parts = flat([text(note?.user || note?.certificate), text(note?.from), when(note?.at_ms)])
    .filter(part => part instanceof Node && part.textContent);
  return parts.length ? parts.map((part, i) => [i > 0 && ' · ', part]) : 'author unknown';
}

// ---- Dialogs, which preview every write

/**
 * Shows a message until the user dismisses it.
 * @param {string} tone @param {Child} words
 */
function toast(tone, words) {
  $('said').replaceChildren(notice(tone, words, button('Dismiss', () => patch($('said'), []))));
}

/** @type {(label: string, onclick: () => unknown, props?: Props) => HTMLElement} */
const writeButton = (label, onclick, props) => !leaderless() ? button(label, onclick, props) :
  button(label, () => toast('warn', `“${label}” is unavailable while the cluster has no leader.`),
    {...props, 'aria-disabled': 'true', 'title': 'Requires a leader'});

/**
 * Adds a warning below the message about a write if mirrors hold that write back.
 * @param {{key: Base64, range_end?: Base64}} range @param {Int64} revision
 */
async function warnOfHolds(range, revision) {
  const write = {ranges: [range], revision, prompt: true};
  /** @type {WriteGroup[]} */
  let groups = [];
  /** @type {ChildNode | null} */
  let message = null;
  for (let polls = 0; polls < VERDICT_POLLS; polls++) {
    await new Promise(resolve => setTimeout(resolve, polls && VERDICT_POLL_MS));
    message = message ?? $('said').firstChild;
    groups = (await call('holdfast/overview', {write}).catch(() => ({}))).served?.groups ?? [];
    if (groups.every(({state}) => state && state !== 'HELD_BEFORE')) break;
  }
  if (!message?.isConnected) return;
  for (const group of groups.filter(({state}) => state?.startsWith('HELD'))) {
    const {prefix, why, hold} = group;
    $('said').append(notice('warn', [
      `This change is held back by ${count(num(group.count), 'mirror')}: `, text(why ?? hold), '. ',
      group.awaits_accept && (prefix === undefined ? 'An administrator can accept it.' :
        ['If the data is right, run ', h('code', `holdfastctl accept ${shellWord(prefix)}`)])]));
  }
}

/**
 * Quotes a key as an argument for bash.
 * @param {Base64} key
 */
function shellWord(key) {
  const bytes = bytesOf(key);
  const word = bytes.replace(/[^\w/.:-]/g,
    c => `\\x${c.charCodeAt(0).toString(16).padStart(2, '0')}`);
  return (bytes.startsWith('-') ? '-- ' : '') + (word && word === bytes ? word : `$'${word}'`);
}

class Dialog {
  /** @param {Child[]} title */
  constructor(...title) {
    this.body = el('div.stack', {tabindex: '0'}, h('p.dim', 'Loading…'));
    this.why = /** @type {HTMLInputElement} */ (el('input', {autocomplete: 'off'}));
    this.reason = el('label', {hidden: true},
      h('small', 'Reason (saved in the history)'), this.why);
    this.status = el('div', {role: 'alert'});
    this.buttons = h('div.row');
    const form = h('form.stack', this.status, this.reason, this.buttons);
    this.node = /** @type {HTMLDialogElement} */ (el('dialog', {'aria-labelledby': 'title'},
      el('h2', {id: 'title'}, title), this.body, form));
    /** @type {(() => unknown) | undefined} */
    this.next = undefined;
    this.busy = false;
    form.onsubmit = event => {
      event.preventDefault();
      if (!this.busy) this.next?.();
    };
    // A held-down Enter key, or the second click of a double click, must not confirm a write.
    form.onkeydown = event => !(event.repeat && event.key === 'Enter');
    form.onclick = event => event.detail < 2;
    this.node.onclose = () => this.node.remove();
    this.offer();
    document.body.append(this.node);
    this.node.showModal();
  }

  /**
   * Sets the buttons. The primary one has `label` and runs `next`.
   * @param {string} [label] @param {() => unknown} [next] @param {Child} [other] another button
   */
  offer(label, next, other) {
    this.next = next;
    this.reason.hidden = true;
    this.buttons.replaceChildren(...flat([other, h('span.grow'),
      el('button', {type: 'button', onclick: () => this.node.close()}, next ? 'Cancel' : 'Close'),
      next && h('button.primary', label)]));
    this.body.focus();
  }

  /** @param {Child[]} children */
  show(...children) {
    this.body.replaceChildren(...flat(children));
    patch(this.status, []);
  }

  /** @param {string} tone @param {Child[]} words */
  report(tone, ...words) {
    if (this.node.open) patch(this.status, notice(tone, words));
    else toast(tone, words);
  }

  /**
   * Asks for a reason. `write` returns a success message, or nothing to keep the dialog open.
   * @param {string} label @param {(why: string) => Promise<Child>} write @param {Child} [other]
   */
  confirm(label, write, other) {
    this.offer(label, async () => {
      if (encode(this.why.value).length > WHY_BYTES) {
        return this.report('warn', `The reason is too long. Use at most ${WHY_BYTES} bytes.`);
      }
      this.busy = true;
      this.report('dim', 'Writing… Closing this dialog does not cancel the write.');
      try {
        const done = await write(this.why.value);
        if (done) {
          this.node.close();
          toast('good', done);
        }
      } catch (error) {
        this.failed(callError(error));
      }
      this.busy = false;
      refresh(true);
    }, other);
    this.reason.hidden = false;
    this.why.focus();
  }

  /**
   * @param {CallError} error @param {Child} [before] describes what was already written
   * @param {string} [evidence] what shows whether the write was applied
   */
  failed({unknown, message}, before, evidence = 'the history') {
    if (!unknown) {
      return this.report('bad', before, 'The request was rejected: ', text(message), '.');
    }
    this.report('warn', before, 'The outcome is unknown (', text(message),
      `). The write may have been applied, or may still be applied. Check ${evidence}.`);
  }
}

/**
 * Opens the dialog for a rollback or an undo, or for resuming one.
 * @param {string} verb @param {RestoreRequest} what
 */
function restore(verb, what) {
  const dialog = new Dialog(verb, ' ', what.undo && `revision ${what.undo} for `,
    keyName(bytesOf(what.prefix)), what.to && ` to revision ${what.to.revision}`);
  preview(dialog, verb, what, () => restore(verb, what));
}

/**
 * Stops rollouts from overriding a rollback, even for keys that it left unchanged (Rollout S14).
 * @param {RestoreRequest} what @param {string} revision @param {string} why
 */
function overruleRollouts({prefix = '', one_key: one}, revision, why) {
  const keys =
    [{key: prefix || btoa('\0'), range_end: one ? '' : btoa(endOf(bytesOf(prefix)) || '\0')}];
  return call('holdfast/rollout/steer', {action: 'OVERRULE', keys, revision, why}, '');
}

/** @param {unknown} error */
const noPreview = error =>
  notice('bad', ['The preview failed: ', text(callError(error).message), '. Nothing was written.']);

/**
 * Shows a dry run, and writes once the operator confirms it.
 * @param {Dialog} dialog @param {string} verb @param {RestoreRequest} what
 * @param {() => unknown} again starts over after a failure @param {PreviewOptions} options
 */
async function preview(dialog, verb, what, again, {intro, seen, consent} = {}) {
  /** @type {Restored} */
  let plan;
  try {
    plan = await call('holdfast/change/restore', {...what, ...DIFF, dry_run: true, in_parts: true});
  } catch (error) {
    return dialog.show(noPreview(error));
  }
  const {tally = {}, changed_since: changed, parts} = plan;
  const sums = flat([tally.changed && `${tally.changed} changed`,
    tally.added && `${tally.added} re-created`, tally.removed && `${tally.removed} deleted`]);
  const force = /** @type {HTMLInputElement} */ (el('input', {type: 'checkbox'}));
  const box = changed ? 'Overwrite these later changes too' : consent;
  dialog.show(intro,
    h('p', !parts ? 'There is nothing to revert.' : [h('b', count(total(tally), 'key')),
      ` will be reverted to revision ${plan.to_revision}: ${sums.join(', ')}.`]),
    tally.leased && notice('warn',
      `${count(tally.leased, 'key')} with a lease or a renewed TTL will be skipped.`),
    num(parts) > 1 && notice('warn',
      `This is written in ${parts} batches, so clients will see the intermediate states.`),
    changed && notice('warn', [h('b', `${count(changed, 'key')} changed again later:`),
      plan.conflicts?.map(({key, revision, note}) =>
        [h('br'), keyName(bytesOf(key)), ` in revision ${revision}, `, author(note)])]),
    parts && box && h('label.row', force, box),
    differences(plan));
  if (!parts) return;
  dialog.confirm(verb, async why => {
    if (box && !force.checked) {
      dialog.report('warn', `This would overwrite later changes. To continue, select “${box}”.`);
      force.focus();
      return null;
    }
    // seen_revision protects any write that came after the preview from being overwritten.
    const options = {seen_revision: seen ?? plan.header.revision, resume_to: plan.to_revision,
      in_parts: true, force: force.checked, why};
    let keys = 0, last = '', revision = '';
    const written = () => keys > 0 && `Written so far: ${count(keys, 'key')}. `;
    try {
      for (let request = what; ;) {
        /** @type {Restored} */
        const part = await call('holdfast/change/restore', {...request, ...options}, '');
        keys += total(part.tally);
        last = part.revision ?? last;
        revision = revision || part.header.revision;
        if (!part.unfinished) break;
        dialog.report('dim', written());
        request = {prefix: part.unfinished.prefix ?? '', resume: true};
      }
      if (what.to) await overruleRollouts(what, revision, why);
    } catch (error) {
      dialog.failed(callError(error), written());
      dialog.offer('Preview again', () => {
        dialog.node.close();
        again();
      });
      return null;
    }
    if (last) {
      const end = what.one_key ? '' : btoa(endOf(bytesOf(what.prefix)) || '\0');
      warnOfHolds({key: what.prefix || btoa('\0'), range_end: end}, last);
    }
    return last ? `Done: ${count(keys, 'key')} reverted, as of revision ${last}.` :
      'There was nothing left to revert.';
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

/** @param {ClientGroup} group */
async function accept(group) {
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
    return `Accepted all changes up to revision ${header.revision}.`;
  });
}

/** @param {Base64} prefix */
function abandon(prefix) {
  const dialog = new Dialog('Abandon the unfinished rollback of ', keyName(bytesOf(prefix)));
  dialog.show(h('p', 'Keys that were already reverted stay reverted. The others will not change.'));
  dialog.confirm('Abandon', async why => {
    await call('holdfast/change/abandon', {prefix, why}, '');
    return 'The rollback was abandoned.';
  });
}

/** @param {KeyValue} base what the edit replaces @param {string} original */
function edit(base, original) {
  const {key} = base;
  const dialog = new Dialog('Edit ', keyName(bytesOf(key)));
  const area = /** @type {HTMLTextAreaElement} */ (
    el('textarea', {'aria-label': 'Value', 'spellcheck': 'false'}));
  area.value = draft?.key === key ? draft.value : original;
  area.oninput = () => draft = {key, value: area.value};
  /** @param {Base64} [value] */
  const side = value => ({value, size: String(bytesOf(value).length)});
  const compose = () => {
    dialog.show(area);
    dialog.offer('Review', review, button('Reset', () => {
      area.value = original;
      draft = null;
    }));
    area.focus();
  };
  const review = () => {
    const value = btoa(encode(area.value));
    if (value === (base.value ?? '')) {
      return dialog.report('dim', 'You have not changed the value.');
    }
    dialog.show(difference({key, before: side(base.value), after: side(value)}));
    dialog.confirm('Save', why => save(value, why), button('Back', compose));
  };
  /** @param {Base64} value @param {string} why */
  const save = async (value, why) => {
    /** @type {TxnReply} */
    const {succeeded, header, responses} = await call('kv/txn', {
      compare: [{key, target: 'MOD', result: 'EQUAL', mod_revision: base.mod_revision}],
      success: [{request_put: {key, value, lease: base.lease,
        holdfast_expires: base.holdfast_expires, holdfast_metadata: base.holdfast_metadata}}],
      failure: [{request_range: {key}}],
    }, why);
    const now = succeeded ? undefined : responses[0].response_range.kvs?.[0];
    // A retry, which the browser may also send by itself, finds the value of the first attempt.
    if (succeeded || (now && (now.value ?? '') === value)) {
      draft = null;
      if (!header.holdfast_rollout) warnOfHolds({key}, now?.mod_revision ?? header.revision);
      return `Saved in revision ${now?.mod_revision ?? header.revision}.`;
    }
    if (now) base = now;
    (now ? review : compose)();
    dialog.report('warn', 'Not saved: while you were editing, the key was ', !now ? 'deleted.' :
      `changed in revision ${now.mod_revision}. The diff now shows what you would overwrite.`);
    return null;
  };
  compose();
  if (area.value !== original) dialog.report('dim', 'Your unsaved draft was restored.');
}

// ---- The header

function head() {
  const {overview, who} = cluster;
  const state = me()?.state;
  const [tone, words] = overview.error ? ['bad', 'No response'] : !state ? ['dim', ''] :
    state.leader ? ['good', ['Leader: ', nameOf(state.leader)]] : ['bad', 'No leader'];
  return h('div.row', words && h(`span.dot.${tone}`, words),
    state && h('small', 'connected to ', nameOf(me()?.id),
      !overview.error && ` · data ${age(state)}`),
    who.data?.user && h('span.pill', text(who.data.user)),
    sessionStorage.getItem('token') && button('Log out', () => {
      draft = null;
      patch($('said'), []);
      logOut('');
    }));
}

/** @param {MemberState} state */
const age = ({age_ms: ms}) =>
  ms === undefined ? 'of unknown age' : `at most ${span(Math.max(num(ms), 1000))} old`;

/** @type {Record<string, string>} */
const ALARMS = {
  NOSPACE: 'is out of space. The cluster rejects writes that add data.',
  CORRUPT: 'has data that differs from the other members’ data.',
};

function notices() {
  const {overview, repairs} = cluster;
  const state = me()?.state;
  const rejecting = overview.data?.clients?.filter(group => group.refused_revision) ?? [];
  return [
    overview.error && notice('bad', [h('b', 'Cannot load this member’s status: '),
      text(overview.error.message), '.',
      overview.data && ` The data shown was loaded ${span(Date.now() - overview.at)} ago.`]),
    state && !state.leader && !overview.error && notice('bad', [
      h('b', 'The cluster has no leader, so writes are unavailable. '),
      `You can still read this member’s data, which is ${age(state)}.`]),
    overview.data?.alarms?.map(({memberID, alarm = ''}) =>
      notice('bad', [h('b', `Alarm ${alarm}: `), nameOf(memberID), ' ', ALARMS[alarm]])),
    overview.data?.critical_site && notice('warn', ['The cluster would lose its quorum if site ',
      h('b', text(overview.data.critical_site)), ' failed.']),
    !overview.error && repairs.error && !repairs.error.denied &&
      notice('warn', ['Cannot check for unfinished rollbacks: ', text(repairs.error.message), '.']),
    repairs.data?.repairs?.map(rollbackNotice),
    browser && rejecting.slice(0, 3).map(rejectionNotice),
  ];
}

/** @param {ClientGroup} group */
const undoButton = group =>
  writeButton('Undo', () => undoRejected(group), {class: 'small primary'});

/** @param {ClientGroup} group */
function rejectionNotice(group) {
  const {name, prefix, link: state, source, refused_revision: revision, refused_why: why} = group;
  const node = notice('warn', [h('b', text(name || 'unnamed')), ` rejects revision ${revision} of `,
    prefixLink(prefix), ': ', text(why)], undoButton(group));
  node.dataset.id = JSON.stringify([name, prefix, state, source]);
  return node;
}

/** @param {Base64} [prefix] */
const prefixLink = prefix => link({keys: bytesOf(prefix)}, keyName(bytesOf(prefix)));

/** @param {Repair} repair */
function rollbackNotice({prefix = '', to_revision: to, undo, keys_done: done, why, lost}) {
  const node = notice('warn', [h('b', `Unfinished ${undo ? 'undo' : 'rollback'}`), ' of ',
    prefixLink(prefix), ` to revision ${to}: ${count(done, 'key')} reverted so far. `,
    why && h('q', text(why)),
    lost && ' It cannot be resumed: that revision is no longer available.'],
  !lost && writeButton('Resume', () => restore('Resume', {prefix, resume: true})),
  writeButton('Abandon', () => abandon(prefix)));
  node.dataset.id = prefix;
  return node;
}

// ---- The cluster

/** @type {(id: string, title: Child, ...children: Child[]) => HTMLElement} */
const card = (id, title, ...children) =>
  el('section.card', {id, 'data-id': id}, h('div.row', title), children);

/** @type {(names: string[], rows: Child) => HTMLElement} */
const table = (names, rows) => h('div.scroll',
  h('table', h('thead', h('tr', names.map(name => h('th', name)))), h('tbody', rows)));

/** @type {(id: string, ...cells: Child[]) => HTMLElement} */
const row = (id, ...cells) => el('tr', {'data-id': id}, cells.map(cell => h('td', cell)));

/**
 * Returns the URL of a member's web UI. Members report their own URLs, so only http(s) is linked.
 * @param {Member} one
 */
function uiUrlOf({client_urls: urls = []}) {
  const origin = urls.map(url => /^https?:\/\/[\w.:[\]-]+(?=\/|$)/.exec(url)?.[0]).find(Boolean);
  return origin && `${origin}/ui/`;
}

/** @param {Member} one */
function memberRow(one) {
  const {id, state, role} = one;
  const href = one !== me() && uiUrlOf(one);
  const name = [h('b', href ? el('a', {href}, nameOf(id)) : nameOf(id)),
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
  return row(JSON.stringify([name, prefix, state, source, !refused]),
    h('p', h('b', text(name || 'unnamed')), el('small', {title: lastReport(group)},
      ` ×\u00a0${group.count}`)),
    h('p', prefixLink(prefix)),
    [h(`span.pill.${state === 'live' ? 'good' : 'warn'}`, text(state)),
      source && source !== 'mirror' && h('small', ' from ', text(source)),
      group.disk_failing && h('p', h('small.warn', `${group.disk_failing} without a disk cache`))],
    low === high ? `${low}` : `${low} – ${high}`,
    refused && h('p', h('span.warn', `Revision ${refused}: `), text(group.refused_why)),
    refused && [undoButton(group), writeButton('Accept', () => accept(group)),
      h('p', h('small', 'Undo reverts the changes. Accept keeps them and lets every client ',
        'apply them despite its guards.'))]);
}

/** @param {ClientGroup} group */
const lastReport = ({peers = [], heard_ms_ago: ms}) =>
  `${peers.join(', ')}; last report ${span(num(ms))} ago`;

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

function doctorCards() {
  if (!doctor?.data?.diagnosis) return null;
  const {summary, outlook, gaps} = doctor.data.diagnosis;
  return [
    card('problems', h('h2.grow', 'Problems'), doctor.statusLine(),
      summary?.map(one => h('p', h('b.warn', text(one.kind), ': '),
        text(`${one.text}. ${one.advice}`),
        one.command ? [': ', h('code', text(one.command))] : '.')) ??
        h('p.good', 'No problems found.'),
      gaps?.map(gap => h('p.dim', text(`Not examined: ${gap}.`)))),
    card('outlook', h('h2.grow', 'If all members failed now'),
      outlook?.map(one =>
        h(one.survives === 'no' ? 'p.bad' : one.ended_by ? 'p.warn' : 'p', text(one.text), '.')),
      h('p.dim',
        'Writes, and clients without a mirror, would fail at once.')),
  ];
}

function clusterView() {
  const {data} = cluster.overview;
  if (!data) return !cluster.overview.error && h('p.dim', 'Loading…');
  const {members = [], clients} = data;
  const reachable = members.filter(one => one.state).length;
  return [
    card('members',
      [h('h2.grow', 'Members'), h('small', `${reachable} of ${members.length} reachable`)],
      table(['Name', 'Role', 'Data age', 'Revision', 'Store size', 'Disk free', 'Version',
        'Round trips'], members.map(memberRow))),
    doctorCards(),
    progressCard(progress?.data),
    limitsCard(progress?.data?.limited),
    card('clients', [h('h2.grow', 'Clients'), h('small', 'as reported by their mirrors')],
      clients ? table(['Name', 'Prefix', 'Connection', 'Serving revision', 'Rejected', 'Actions'],
        clients.map(clientRow)) :
        h('p.dim', data.clients_denied ? 'Only users with the root role can see clients.' :
          'No mirror has reported in the last two minutes.'),
      data.clients_cut && h('p.dim', 'This list is incomplete. Run holdfastctl clients for all.')),
  ];
}

// ---- Keys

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

/** @param {Browser} browser */
function keysCard({place, prefix, range}) {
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
      el('li', {'data-id': data.kvs?.[i].key}, keyLinks(key, prefix, keys[i - 1] ?? ''))))));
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
  const fixed = large ? 'This value is large, so only its beginning is shown.' :
    string === null ? 'This value is not valid UTF-8, so it is shown in hex.' :
      string.includes('\r') && 'This value contains carriage returns.';
  return card('value',
    [title, button('Download', () => download(bytes)),
      !fixed && writeButton('Edit', () => edit(kv, string ?? ''))],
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

// ---- History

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

/** @param {Note} [note] */
const undoable = note => !note?.kind ||
  ['ROLLBACK', 'UNDO', 'ROLLOUT_COMMIT', 'ROLLOUT_REVERT', 'PUSH'].includes(note.kind);

/** @param {Browser} browser @param {Revision} entry @param {boolean} newest */
function historyEntry({scope, diffs}, {revision, note, count: all, keys = []}, newest) {
  const diff = diffs.get(revision);
  const kind = note?.kind;
  const keyless = ['ACCEPT', 'ABANDON', 'RULE'].includes(kind ?? '');  // It changes no key here.
  const toggle = () => {
    if (!diffs.delete(revision)) {
      diffs.set(revision, new Source('holdfast/change/diff', {
        ...scope, ...DIFF, from: {revision: num(revision) - 1}, to: {revision}, serializable: true,
      }));
      diffs.get(revision)?.load();
    }
    draw();
  };
  const rest = num(all) - keys.length;
  return el('li', {'data-id': revision},
    h('div.row', h('h3', `Revision ${revision}`),
      kind && h('span.pill', kindText(note)),
      h('span.actions',
        !newest &&
          writeButton('Roll back to here', () => restore('Roll back', {...scope, to: {revision}})),
        undoable(note) && writeButton('Undo', () => restore('Undo', {...scope, undo: revision})),
        !keyless && button('Diff', toggle, {'aria-expanded': String(!!diff)}))),
    note?.why && h('p', text(note.why)),
    h('small', author(note)),
    diff?.data?.differences ? differences(diff.data) : !keyless && [
      keys.map(one => changeLine(link({key: bytesOf(one.key)}, keyName(bytesOf(one.key))),
        one.existed && (one.size_before ?? '0'), !one.deleted && (one.size ?? '0'))),
      rest > 0 && h('small', `and ${count(rest, 'more key')}`),
      diff?.data ? h('p.dim', 'No value changed.') : diff?.statusLine()]);
}

/** @param {Browser} browser */
function historyCard(browser) {
  const {place, history} = browser;
  const {more, compact_revision: compacted} = history.data ?? {};
  const revisions = history.data?.revisions ?? [];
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
    revisions.length > 0 && h('ul.list',
      revisions.map((entry, i) => historyEntry(browser, entry, !i && !place.before))),
    history.data && !more && (num(compacted) > 0 ?
      h('p.dim', `The history up to revision ${compacted} is compacted.`) :
      !revisions.length && h('p.dim', 'No changes found.')));
}

/** @param {Browser} browser */
function keysView(browser) {
  const {place, prefix, range, scope} = browser;
  return [
    el('nav.row', {'aria-label': 'Path'},
      h('span.grow', link({keys: ''}, 'All keys'), prefix && [h('span.dim', ' › '),
        keyLinks(prefix, '', '', scope.one_key ? {key: prefix} : {keys: prefix})]),
      range.data && !isLive(browser) && h('small', `As of revision ${range.data.header.revision}`),
      button('Refresh', () => refresh(true))),
    h('div.columns', place.key === undefined ? keysCard(browser) : valueCard(browser),
      historyCard(browser)),
  ];
}

// ---- Rendering and event handlers

function draw() {
  const focused = document.activeElement;
  const around = focused?.closest('section');
  $('login').hidden = !loggedOut;
  $('find').hidden = !browser;
  patch($('tabs'), !loggedOut && [
    el('a', {'href': '#', 'aria-current': !browser && !rollouts && 'page'}, 'Cluster'),
    el('a', {'href': '#keys=', 'aria-current': !!browser && 'page'}, 'Keys'),
    el('a', {'href': '#rollouts=', 'aria-current': !!rollouts && 'page'}, 'Rollouts')]);
  patch($('head'), head());
  patch($('notices'), notices());
  patch($('view'), !loggedOut &&
    (browser ? keysView(browser) : rollouts ? rolloutsView(rollouts) : clusterView()));
  document.title = `${leaderless() ? 'No leader · ' : ''}Holdfast`;
  if (focused instanceof HTMLElement && focused !== document.activeElement) {
    // The focused element was moved or removed. Focus it again, or else an element nearby.
    const near = around?.isConnected && around.querySelector('button, a');
    const target = focused.isConnected ? focused : near instanceof HTMLElement ? near : $('main');
    target.focus({preventScroll: true});
  }
}

$('login').onsubmit = event => {
  event.preventDefault();
  logIn();
};
$('find').onsubmit = event => {
  event.preventDefault();
  location.hash = address({keys: encode($('prefix').value).replace(/\\x([0-9a-f]{2})/gi, unhex)});
};
document.onkeydown = event => {
  const busy = document.querySelector('dialog, input:focus');
  if (busy || loggedOut || event.ctrlKey || event.metaKey) return;
  if (event.key === 'Escape') patch($('said'), []);
  if (event.key === 'h') $('history')?.querySelector('button')?.focus();
  if (event.key !== '/') return;
  event.preventDefault();
  if (!browser) {
    history.pushState(null, '', '#keys=');
    navigate();
  }
  $('prefix').focus();
};
window.onhashchange = navigate;
const poll = () => document.hidden || refresh();  // Page U1
document.onvisibilitychange = poll;
setInterval(poll, POLL_MS);
navigate();
