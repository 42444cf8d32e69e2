// Creates elements, and patches them into the page.

/** @param {string} id */
export const $ = id => /** @type {HTMLInputElement} */ (document.getElementById(id));

/** @type {(child: Child) => (Node | string)[]} */
export const flat = child => Array.isArray(child) ? child.flatMap(flat) : child ? [child] : [];

/**
 * Creates an element from a name like 'tag.class'. Strings become text nodes (Page U3).
 * @param {string} name @param {Props} props @param {Child[]} children
 */
export function el(name, props, ...children) {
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
export const h = (name, ...children) => el(name, {}, children);

/** @param {Node} node */
const identity = node => node.nodeName + (node instanceof HTMLElement ? node.dataset.id : '');

/**
 * Updates only the nodes that differ, to keep focus and selection. `data-id` identifies siblings.
 * @param {Node} parent @param {Child} children
 */
export function patch(parent, children) {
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
export const button = (label, onclick, props) =>
  el('button.small', {'type': 'button', 'data-id': label, onclick, ...props}, label);

/** @type {(tone: string, words: Child, ...buttons: Child[]) => HTMLElement} */
export const notice = (tone, words, ...buttons) =>
  h(`div.notice.row.${tone}`, h('p', words), buttons);

/** @type {(id: string, title: Child, ...children: Child[]) => HTMLElement} */
export const card = (id, title, ...children) =>
  el('section.card', {id, 'data-id': id}, h('div.row', title), children);

/**
 * Each cell gets the name of its column, for layouts that have no room for the heading.
 * @param {string[]} names @param {HTMLElement[]} rows
 */
export function table(names, rows) {
  for (const {children} of rows) {
    [...children].forEach((cell, i) => cell.setAttribute('data-column', names[i]));
  }
  return h('div.scroll',
    h('table', h('thead', h('tr', names.map(name => h('th', name)))), h('tbody', rows)));
}

/** @type {(id: string, ...cells: Child[]) => HTMLElement} */
export const row = (id, ...cells) => el('tr', {'data-id': id}, cells.map(cell => h('td', cell)));
