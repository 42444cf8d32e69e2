// The links within the page. The fragment of the URL says what is shown.

import {el} from './dom.js';
import {bytesOf, encode, keyName, percent, unhex} from './text.js';

/** @param {Place} place */
export const address = place =>
  '#' + Object.entries(place).filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${percent(value)}`).join('&');

/** @type {(place: Place, ...children: Child[]) => HTMLElement} */
export const link = (place, ...children) => el('a', {href: address(place)}, children);

/** @param {Base64} [prefix] */
export const prefixLink = prefix => link({keys: bytesOf(prefix)}, keyName(bytesOf(prefix)));

/** @returns {Place} */
export function currentPlace() {
  const fields = [...location.hash.matchAll(/[#&](keys?|from|to|before|rollouts)=([^&]*)/g)];
  return Object.fromEntries(fields.map(([, name, value]) =>
    [name, encode(value).replace(/%([0-9a-f]{2})/gi, unhex)]));
}
