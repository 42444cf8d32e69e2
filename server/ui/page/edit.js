// The dialog that edits a value.

import {call} from './calls.js';
import {Dialog, warnOfHolds} from './dialog.js';
import {difference} from './diffs.js';
import {button, el} from './dom.js';
import {bytesOf, decode, encode, keyName, text} from './text.js';

/** @type {{base: KeyValue, value: string} | null} an unsaved edit, and the record that it edits */
let draft = null;

export const hasDraft = () => !!draft;
export const dropDraft = () => draft = null;

/** @param {KeyValue} current the newest record of the key that the page has seen */
export function edit(current) {
  const {key} = current;
  const dialog = new Dialog('Edit ', keyName(bytesOf(key)));
  const area = /** @type {HTMLTextAreaElement} */ (
    el('textarea', {'aria-label': 'Value', 'spellcheck': 'false'}));
  const restored = draft?.base.key === key ? draft : null;
  // A draft keeps the record that it began with, so that saving it notices every change since.
  let base = restored?.base ?? current;
  const currentText = () => decode(bytesOf(current.value)) ?? '';
  area.value = restored?.value ?? currentText();
  area.oninput = () => draft = {base, value: area.value};
  /** @param {Base64} [value] */
  const side = value => ({value, size: String(bytesOf(value).length)});
  const compose = () => {
    dialog.show(area);
    dialog.offer('Review', review, button('Reset', () => {
      area.value = currentText();
      base = current;
      dropDraft();
      dialog.show(area);
    }));
    area.focus();
  };
  const review = () => {
    const value = btoa(encode(area.value));
    if (value === (current.value ?? '')) {
      return dialog.report('dim', 'You have not changed the value.');
    }
    dialog.show(difference({key, before: side(current.value), after: side(value)}));
    dialog.confirm('Save', why => save(value, why), button('Back', compose));
    showMisfit(value);
  };
  /**
   * Withdraws the offer to save if the key's schema would refuse the value. If the member cannot
   * tell, the write itself reports that.
   * @param {Base64} value
   */
  const showMisfit = async value => {
    const offered = dialog.next;
    /** @type {{misfits?: {reason: string}[]}} */
    const {misfits} =
      await call('holdfast/rollout/check-changes', {changes: [{key, value}]}).catch(() => ({}));
    if (!misfits?.length || dialog.next !== offered || dialog.busy || !dialog.node.open) return;
    dialog.offer('Back', compose);
    dialog.report('bad', 'The value does not fit its schema: ', text(misfits[0].reason), '.');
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
      dropDraft();
      if (!header.holdfast_rollout) warnOfHolds({key}, now?.mod_revision ?? header.revision);
      return `Saved in revision ${now?.mod_revision ?? header.revision}.`;
    }
    if (now) base = current = now;
    (now ? review : compose)();
    dialog.report('warn', 'Not saved: while you were editing, the key was ', !now ? 'deleted.' :
      `changed in revision ${now.mod_revision}. The diff now shows what you would overwrite.`);
    return null;
  };
  compose();
  if (base.mod_revision !== current.mod_revision) {
    dialog.report('warn', 'Your unsaved draft was restored, but the key was changed since, in ',
      `revision ${current.mod_revision}. Reset loads its current value.`);
  } else if (restored) {
    dialog.report('dim', 'Your unsaved draft was restored.');
  }
}
