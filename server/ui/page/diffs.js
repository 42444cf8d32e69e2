// Shows how values differ.

import {h} from './dom.js';
import {
  HIDDEN_IN_LINES, bytesOf, count, decode, hexDump, keyName, num, size, text,
} from './text.js';

export const VALUE_BYTES = 65536;
export const DIFF = {limit: 20, max_value_bytes: VALUE_BYTES};
const DIFF_LINES = 300;
const DIFF_CELLS = 4e6;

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
export function changeLine(name, before, after) {
  const sign = !before ? '+' : !after ? '-' : '~';
  return h('div.row', h('span.grow', h(`span.sign.${toneOf(sign)}`, sign), name),
    h('small', before ? size(before) : 'new', ' → ', after ? size(after) : 'deleted'));
}

/** @type {WeakMap<Difference, Node>} caches the rendered diffs for draw() */
const compared = new WeakMap();

/** @param {Difference} change */
export function difference(change) {
  const {key, before, after} = change;
  const sides = [before, after];
  const node = compared.get(change) ?? h('div.diff',
    changeLine(keyName(bytesOf(key)), before && (before.size ?? '0'), after && (after.size ?? '0')),
    sides.some(side => num(side?.size) > VALUE_BYTES) ?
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
export const total = tally => num(tally?.added) + num(tally?.changed) + num(tally?.removed);

/** @param {Diff} diff */
export function differences({differences: first = [], tally}) {
  const rest = total(tally) - first.length;
  return [first.map(difference),
    rest > 0 &&
      h('p.dim', `${count(rest, 'more key')} not shown. Use holdfastctl diff to see all.`)];
}
