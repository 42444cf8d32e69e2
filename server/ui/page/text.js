// Formats keys, values and numbers. Whatever comes from the cluster is shown as text (Page U3).

import {h} from './dom.js';

export const KEY_BYTES = 512;
const KEY_PARTS = 16;
const MARKED_ESCAPES = 500;
const DECODER = new TextDecoder('utf-8', {fatal: true, ignoreBOM: true});
// Matches a character that is invisible, looks like a space, or reorders other characters.
const INVISIBLE = '[\\p{C}\\p{Z}\\p{Default_Ignorable_Code_Point}]';
// In a key, a space is easily missed at an end, or next to a slash or another space.
const UNCLEAR_SPACE = '(?<=^|[ /]) | (?=$|[ /])';
/** @param {string} pattern */
const runsOf = pattern => new RegExp(`((?:${pattern})+)`, 'u');
const HIDDEN = runsOf(`(?! )${INVISIBLE}`);
export const HIDDEN_IN_LINES = runsOf(`(?![ \\t\\n])${INVISIBLE}`);
const HIDDEN_IN_KEYS = runsOf(`(?! )${INVISIBLE}|${UNCLEAR_SPACE}`);
const HIDDEN_IN_BYTES = runsOf(`[^ -~]|${UNCLEAR_SPACE}`);

/** @type {(base64?: Base64) => Bytes} */
export const bytesOf = (base64 = '') => atob(base64);
/** @param {Bytes} bytes */
export const octets = bytes => Uint8Array.from(bytes, c => c.charCodeAt(0));
/** @param {string} string */
export const encode = string =>
  Array.from(new TextEncoder().encode(string), b => String.fromCharCode(b)).join('');
/** @param {string} c */
const hex = (c, digits = 2) => (c.codePointAt(0) ?? 0).toString(16).padStart(digits, '0');
/** @param {Bytes} bytes */
const hexEscaped = bytes => bytes.replace(/[^]/g, c => '\\x' + hex(c));
/** @type {(all: string, digits: string) => Bytes} */
export const unhex = (_, digits) => String.fromCharCode(parseInt(digits, 16));

/** @param {Bytes} bytes */
export const percent = bytes => bytes.replace(/[^\w/.~:-]/g, c => '%' + hex(c));

/** @param {Bytes} bytes @returns {string | null} null if it is not UTF-8 */
export function decode(bytes) {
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
export function text(string = '', hidden = HIDDEN, escape = escaped) {
  const runs = string.split(hidden).map((run, i) => i % 2 ? escape(run) : run);
  if (runs.length > 2 * MARKED_ESCAPES) return h('bdi.escape', runs.join(''));
  return h('bdi', runs.map((run, i) => i % 2 ? h('span.escape', run) : run));
}

/** @param {Bytes} bytes */
export function keyText(bytes) {
  const string = decode(bytes);
  return string === null ? text(bytes, HIDDEN_IN_BYTES, hexEscaped) : text(string, HIDDEN_IN_KEYS);
}

/**
 * Truncates at a UTF-8 character boundary.
 * @param {Bytes} bytes @param {number} most
 */
export function cut(bytes, most) {
  let end = most;
  while (end > most - 3 && (bytes.charCodeAt(end) & 0xc0) === 0x80) end--;
  return bytes.slice(0, end);
}

/** @param {Bytes} key */
export function partsOf(key) {
  const parts = cut(key, KEY_BYTES).match(/\/*[^/]+\/?|\/+/g) ?? [];
  return parts.concat(parts.splice(KEY_PARTS).join('') || []);
}

/** @param {Bytes} key */
export const keyName = key =>
  key ? h('code', partsOf(key).map(keyText), key.length > KEY_BYTES && '…') : 'all keys';

/**
 * Formats a key as a user would type it into the prefix field.
 * @param {Bytes} bytes
 */
export function typed(bytes) {
  const safe = bytes.replace(/\\(?=x[0-9a-f]{2})/gi, hexEscaped);
  const runs = decode(safe)?.split(HIDDEN).map((run, i) => i % 2 ? hexEscaped(encode(run)) : run);
  return runs?.join('') ?? safe.replace(/[^ -~]/g, hexEscaped);
}

/**
 * Quotes a key as an argument for bash.
 * @param {Base64} key
 */
export function shellWord(key) {
  const bytes = bytesOf(key);
  const word = bytes.replace(/[^\w/.:-]/g,
    c => `\\x${c.charCodeAt(0).toString(16).padStart(2, '0')}`);
  return (bytes.startsWith('-') ? '-- ' : '') + (word && word === bytes ? word : `$'${word}'`);
}

/** @param {Bytes} bytes */
export const hexDump = bytes =>
  (bytes.match(/[^]{1,16}/g) ?? []).map(row => Array.from(row, c => hex(c)).join(' ')).join('\n');

/**
 * Returns the first key after all keys with this prefix, or '' if there is none.
 * @param {Bytes} prefix
 */
export function endOf(prefix) {
  let n = prefix.length;
  while (prefix[n - 1] === '\xff') n--;
  return n ? prefix.slice(0, n - 1) + String.fromCharCode(prefix.charCodeAt(n - 1) + 1) : '';
}

/** @param {Int64 | number} [n] */
export const num = n => Number(n ?? 0);
/** @type {(n: Int64 | number | undefined, noun: string) => string} */
export const count = (n, noun) =>
  `${num(n).toLocaleString('en')} ${noun}${num(n) === 1 ? '' : 's'}`;

/** @param {Int64 | number} [bytes] */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(num(bytes) || 1) / 10));
  return power ? `${(num(bytes) / 1024 ** power).toFixed(1)} ${' KMGT'[power]}iB` :
    `${num(bytes)} B`;
}

/**
 * Formats a duration. It rounds up by default, because an age is an upper bound.
 * @param {number} ms
 */
export function span(ms, round = Math.ceil) {
  if (ms < 1000) return `${round(ms)} ms`;
  if (ms < 120e3) return `${round(ms / 1000)} s`;
  if (ms < 7200e3) return `${round(ms / 60e3)} min`;
  return ms < 172800e3 ? `${round(ms / 3600e3)} h` : `${round(ms / 86400e3)} days`;
}
