// The web UI (docs/internals/web-ui.md). This file chooses the view, and handles logins and keys.
// server/ui/types.d.ts has the types. Each Source keeps its last response. draw() renders the whole
// view from them, and patches the DOM.

import {POLL_MS, Source, call, callError, page} from './calls.js';
import {clusterView} from './cluster.js';
import {unknownOutcomes} from './dialog.js';
import {$, el, h, patch} from './dom.js';
import {dropDraft, hasDraft} from './edit.js';
import {head, notices} from './header.js';
import {keysView} from './keys.js';
import {cluster, forgetCluster, leaderless} from './member.js';
import {address, currentPlace} from './places.js';
import {rolloutsView} from './rollouts.js';
import {count, encode, text, typed, unhex} from './text.js';

const TABS = {Cluster: '#', Keys: '#keys=', Rollouts: '#rollouts='};

/** @type {View | null} null while the login form is shown */
let view = null;
/** @type {string | undefined} the user whose session has ended last */
let lastUser;
/** @type {string | undefined} changes whenever the user's permissions may have changed */
let permissions;
/** @type {Source<Reply & {enabled?: boolean}>} */
const authStatus = new Source('auth/status');

function closeDialogs() {
  for (const dialog of document.querySelectorAll('dialog')) dialog.close();
}

function navigate() {
  const place = currentPlace(), prefix = place.key ?? place.keys;
  closeDialogs();
  view = prefix !== undefined ? keysView(place) :
    place.rollouts !== undefined ? rolloutsView(place.rollouts) : clusterView();
  $('prefix').value = typed(prefix ?? '');
  refresh(true);
  draw();
}

/** @param {boolean} [force] reload everything, even a large prefix */
function refresh(force = false) {
  if (!view) return void leaveLoginIfAuthIsOff();
  for (const source of Object.values(cluster)) source.load(force);
  view.refresh(force);
}

/** Takes off the screen what the user may no longer read, although the store has not changed. */
function followPermissions() {
  const {data, error} = cluster.who;
  if (error?.denied && !sessionStorage.getItem('token')) {
    return askForLogin('Your certificate names no user who may log in.');
  }
  const before = permissions;
  permissions = error?.denied ? 'denied' : data?.auth_version;
  if (before && permissions && before !== permissions) view?.refresh(true);
}

function draw() {
  followPermissions();
  const focused = document.activeElement;
  const around = focused?.closest('section');
  $('login').hidden = !!view;
  $('find').hidden = view?.tab !== 'Keys';
  patch($('tabs'), view && Object.entries(TABS).map(([tab, href]) =>
    el('a', {href, 'aria-current': tab === view?.tab && 'page'}, tab)));
  patch($('head'), head(logOut));
  patch($('notices'), notices(view?.tab === 'Keys'));
  patch($('view'), view?.render());
  document.title = `${leaderless() ? 'No leader · ' : ''}Holdfast`;
  if (focused instanceof HTMLElement && focused !== document.activeElement) {
    // The focused element was moved or removed. Focus it again, or else an element nearby.
    const near = around?.isConnected && around.querySelector('button, a');
    const target = focused.isConnected ? focused : near instanceof HTMLElement ? near : $('main');
    target.focus({preventScroll: true});
  }
}

// ---- Logins

/** @param {string} why */
function askForLogin(why) {
  if (!view) return;
  sessionStorage.removeItem('token');
  lastUser = cluster.who.data?.user;
  view = null;
  closeDialogs();
  forgetCluster();
  patch($('said'), []);
  $('refused').textContent = why;
  draw();
  $('name').focus();
}

function forgetUser() {
  dropDraft();
  unknownOutcomes.clear();
}

/** @param {string} [user] */
function enter(user) {
  if (user !== lastUser) forgetUser();
  $('password').value = '';
  navigate();
  $('main').focus();
}

async function logIn() {
  try {
    const request = {name: $('name').value, password: $('password').value};
    sessionStorage.setItem('token', (await call('auth/authenticate', request)).token);
    enter(request.name);
  } catch (error) {
    patch($('refused'), ['Login failed: ', text(callError(error).message)]);
  }
}

async function logOut() {
  const ended = call('holdfast/logout', {}, '');
  askForLogin('');
  forgetUser();
  const doubt = await ended.then(
    ({members_missed: missed}) => missed && `${count(missed, 'member')} did not respond`,
    error => callError(error).message);
  if (doubt) {
    patch($('refused'), ['Your token may stay valid until it expires (', text(doubt), '). ',
      'An administrator can end it with ', h('code', 'holdfastctl auth end-tokens'), '.']);
  }
}

async function leaveLoginIfAuthIsOff() {
  authStatus.data = undefined;
  await authStatus.load();
  const {data} = /** @type {Source<Reply & {enabled?: boolean}>} */ (authStatus);
  if (!view && data && !data.enabled) enter();
}

// ---- Events

Object.assign(page, {draw, refresh, askForLogin});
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
  if (busy || !view || event.ctrlKey || event.metaKey) return;
  if (event.key === 'Escape') patch($('said'), []);
  if (event.key === 'h') $('history')?.querySelector('button')?.focus();
  if (event.key !== '/') return;
  event.preventDefault();
  if (view.tab !== 'Keys') {
    history.pushState(null, '', TABS.Keys);
    navigate();
  }
  $('prefix').focus();
};
window.onhashchange = () => view && navigate();
window.onbeforeunload = event => {
  if (hasDraft()) event.preventDefault();
};
const poll = () => document.hidden || refresh();  // Page U1
document.onvisibilitychange = poll;
setInterval(poll, POLL_MS);
navigate();
