// Calls the JSON gateway of the member that serves the page.

import {h} from './dom.js';
import {encode, percent, span, text} from './text.js';

export const POLL_MS = 2000;
export const READ_MS = 30000;
const WRITE_MS = 20000;

/** What the other files ask of the page as a whole. ui.js fills it in. */
export const page = {
  draw() {},
  /** @type {(force?: boolean) => void} */
  refresh() {},
  /** @type {(why: string) => void} */
  askForLogin() {},
};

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
export const callError = error =>
  error instanceof CallError ? error : new CallError(0, String(error));

/**
 * Sends a request to the JSON gateway. Throws a CallError if it fails.
 * @param {string} path @param {object} request @param {string} [why] the reason, for writes only
 * @returns {Promise<any>}
 */
export async function call(path, request, why) {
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
  if (needsLogin && token === sessionStorage.getItem('token')) {
    page.askForLogin(token ? 'Your session has expired. Log in again.' : '');
  }
  throw new CallError(code, message);
}

/**
 * Loads one request, and keeps the last response while newer attempts fail (Page U1).
 * @template {Reply} T
 */
export class Source {
  /** @param {string | (() => Promise<T>)} from a path, or a function that loads the data */
  constructor(from, request = {}) {
    this.send = typeof from === 'string' ? () => call(from, request) : from;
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
      page.draw();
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
    page.draw();
  }

  statusLine() {
    if (this.error?.denied) return h('p.dim', 'You do not have permission to read this.');
    if (!this.error) return !this.data && h('p.dim', 'Loading…');
    return h('p.warn', 'Loading failed: ', text(this.error.message), '.',
      this.data && ` The data shown was loaded ${span(Date.now() - this.at)} ago.`);
  }
}
