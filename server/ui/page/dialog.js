// The dialog that previews every write, and the messages about its outcome.

import {call, callError, page} from './calls.js';
import {$, button, el, flat, h, notice, patch} from './dom.js';
import {leaderless} from './member.js';
import {count, encode, num, shellWord, text} from './text.js';

const WHY_BYTES = 256;
// How long the page waits for mirrors to report what they do with a write.
const VERDICT_POLLS = 10, VERDICT_POLL_MS = 400;

/**
 * Shows a message until the user dismisses it.
 * @param {string} tone @param {Child} words
 */
function toast(tone, words) {
  $('said').replaceChildren(notice(tone, words, button('Dismiss', () => patch($('said'), []))));
}

/** @type {(label: string, onclick: () => unknown, props?: Props) => HTMLElement} */
export const writeButton = (label, onclick, props) =>
  !leaderless() ? button(label, onclick, props) :
    button(label, () => toast('warn', `“${label}” is unavailable while this member has no leader.`),
      {...props, 'aria-disabled': 'true', 'title': 'Requires a leader'});

/** @param {unknown} error */
export const noPreview = error =>
  notice('bad', ['The preview failed: ', text(callError(error).message), '. Nothing was written.']);

/**
 * Adds a warning below the message about a write if mirrors hold that write back.
 * @param {{key: Base64, range_end?: Base64}} range @param {Int64} revision
 */
export async function warnOfHolds(range, revision) {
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

/** @type {Set<string>} the titles of the dialogs with a write whose outcome is still unknown */
export const unknownOutcomes = new Set();

export class Dialog {
  /** @param {Child[]} title */
  constructor(...title) {
    this.body = el('div.stack', {tabindex: '0'}, h('p.dim', 'Loading…'));
    this.why = /** @type {HTMLInputElement} */ (el('input', {autocomplete: 'off'}));
    this.reason = el('label', {hidden: true},
      h('small', 'Reason (saved in the history)'), this.why);
    this.earlier = h('div');
    this.status = el('div', {role: 'alert'});
    this.buttons = h('div.row');
    const form = h('form.stack', this.earlier, this.status, this.reason, this.buttons);
    const heading = el('h2', {id: 'title'}, title);
    this.title = heading.textContent ?? '';
    this.node = /** @type {HTMLDialogElement} */ (
      el('dialog', {'aria-labelledby': 'title'}, heading, this.body, form));
    this.tone = 'good';  // That of the message about a success.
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
    this.recall();
  }

  /** Keeps the warning about an unknown outcome in sight until a later attempt has succeeded. */
  recall() {
    patch(this.earlier, unknownOutcomes.has(this.title) && notice('warn',
      'The outcome of an earlier attempt is unknown. It may have been applied, or may still be.'));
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
      this.recall();
      this.report('dim', 'Writing… Closing this dialog does not cancel the write.');
      try {
        const done = await write(this.why.value);
        if (done) {
          unknownOutcomes.delete(this.title);
          this.node.close();
          toast(this.tone, done);
        }
      } catch (error) {
        this.failed(callError(error));
      }
      this.busy = false;
      page.refresh(true);
    }, other);
    this.reason.hidden = false;
    this.why.focus();
  }

  /**
   * @param {ReturnType<callError>} error
   * @param {Child} [before] describes what was already written
   * @param {string} [evidence] what shows whether the write was applied
   */
  failed({unknown, message}, before, evidence = 'the history') {
    if (!unknown) {
      const subject = unknownOutcomes.has(this.title) ? 'Only this attempt' : 'The request';
      return this.report('bad', before, `${subject} was rejected: `, text(message), '.');
    }
    unknownOutcomes.add(this.title);
    this.report('warn', before, 'The outcome is unknown (', text(message),
      `). The write may have been applied, or may still be applied. Check ${evidence}.`);
  }
}
