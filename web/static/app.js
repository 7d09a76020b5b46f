// The frame: who is signed in, the menu, and the view that the address names.
import {call, signedIn, whenRefused} from './api.js';
import {connectionFlags, learn, watchMember} from './alive.js';
import {conditionsOf, warningBadge} from './conditions.js';
import {icon} from './icons.js';
import {unsavedDrafts} from './keydrafts.js';
import {resumeDrafts} from './keyedit.js';
import {refresh} from './refresh.js';
import {allowedActions, may, noGrants} from './rights.js';
import {askWho, endSession, takeEndedSession, userMenu, whoAmI} from './signin.js';
import {badge, cancelDialogs, h, healthKind, notice, patch, reveal, setConnectionFlags, show, statusIcon} from './ui.js';
import {viewIcons, views} from './views.js';

const main = h('main', {id: 'main', tabindex: -1}), menu = h('nav', {'aria-label': 'Console'}), who = h('div');
const clusterLabel = h('div', {class: 'session-cluster'});
const health = h('a', {class: 'cluster-health', href: '#cluster', hidden: true});
const told = h('div', {id: 'told', 'aria-live': 'polite'}), lost = h('div', {id: 'lost'});
const session = {
  user: '', grants: noGrants, auth: null, cluster: '', id: '', members: [], member: '', known: null,
  mark(params) {
    const at = place(), text = String(new URLSearchParams(params));
    if (text !== String(at.params)) history.replaceState(null, '', '#' + at.id + '?' + text); // browsers take long for it
  },
  failed(error) {
    if (error.name === 'AbortError') return;
    show(told, notice('bad', error.message));
    reveal(told);
  },
  canOpen(href) {
    const [id] = href.slice(1).split('?');
    return entered && offeredViews().some(v => v.id === id);
  },
  showHealth,
};
let leave = () => {};
let entered = false; // from then on, the page belongs to one user until endSession loads it again

const place = () => {
  const [id, params] = location.hash.slice(1).split(/\?(.*)/s);
  return {id: id || views[0].id, params: new URLSearchParams(params ?? '')};
};

const offeredViews = () => views.filter(v => !v.needs || may(session, v.needs));

const menuItem = (view, current) => h('a', {href: '#' + view.id, 'aria-current': current ? 'page' : null}, icon(viewIcons[view.id]), view.title);

function open() {
  const at = place(), offered = offeredViews(), view = offered.find(v => v.id === at.id) ?? offered[0];
  cancelDialogs();
  leave();
  leave = () => {};
  show(told);
  show(main);
  show(menu, offered.map(v => menuItem(v, v === view)));
  menu.scrollLeft = menu.querySelector('[aria-current]').offsetLeft - menu.clientWidth / 3; // on a phone
  document.title = view.title + ' - conclave';
  try {
    leave = view.open(main, at.params, session) ?? (() => {});
  } catch (e) {
    session.failed(e);
  }
}

// navigate opens what the address names, and has the keyboard and a screen reader begin there.
function navigate() {
  open();
  if (!main.contains(document.activeElement)) main.focus();
}

// showHealth shows the verdict of conclave status and the number of warnings beside every view.
function showHealth(status) {
  const {health: word = 'unknown', headline = 'Cannot get the status of the cluster'} = status ?? {};
  health.hidden = false;
  health.title = headline;

  const kind = healthKind(word);
  const warnings = status && warningBadge(conditionsOf(status));
  patch(health, h('span', null, badge(kind, statusIcon(kind), 'Cluster ' + word), warnings));
}

// watchCluster keeps the health badge, and what the session knows about the cluster, current. It resolves after the
// first attempt, which may take a second if a member does not respond.
function watchCluster() {
  return new Promise(resolve => refresh({
    interval: 5000,
    load: signal => call('conclave/overview/show', {}, {signal}),
    draw(overview) {
      learn(session, overview);
      showHealth(overview.status);
      patch(clusterLabel, h('span', {title: 'Cluster'}, icon('database'), h('b', null, session.cluster)));
      resolve();
    },
    stale() {
      showHealth();
      resolve();
    },
  }));
}

let identifying = false, outageShown = false, outageTimer;

// showOutage opens the front page if the cluster has no quorum, and resolves to whether it is open.
// Identifying the user requires a quorum, but the status does not.
async function showOutage() {
  const overview = !outageShown && await call('conclave/overview/show', {}).catch(error => {
    if (error.again) clearInterval(outageTimer); // the user has to sign in first
  });
  if (identifying && !outageShown && overview?.status?.health === 'unavailable') {
    outageShown = true;
    leave();
    show(menu, menuItem(views[0], true));
    leave = views[0].open(main, new URLSearchParams(), session);
  }
  return outageShown;
}

// identify learns who the user is. Without a quorum it keeps trying, and shows the outage meanwhile.
async function identify() {
  outageTimer = setInterval(showOutage, 700);
  identifying = true;
  try {
    for (;;) {
      try {
        return await whoAmI();
      } catch (e) {
        if (!e.unavailable || !await showOutage()) throw e;
        await new Promise(resolve => setTimeout(resolve, 1000));
      }
    }
  } finally {
    clearInterval(outageTimer);
    identifying = outageShown = false;
  }
}

const previous = takeEndedSession();

// identifyOrAsk learns who the user is, and asks for a sign-in if the browser is nobody, or the previous session wanted one.
async function identifyOrAsk() {
  const identity = await identify();
  const wantsSignIn = identity.auth && (!identity.user || previous.prompt);
  if (!wantsSignIn) return identity;

  const unknownName = identity.named && `Your certificate is for ${identity.named}, which is not a user of this cluster.`;
  return await askWho(unknownName || previous.prompt) ? whoAmI() : identity;
}

// enter identifies the user, and opens the view.
async function enter() {
  try {
    Object.assign(session, await identifyOrAsk());
  } catch (e) { // then nothing is known, not even whether authentication is on
    return outside('Console unavailable', 'Cannot determine who you are: ' + e.message, 'Try again');
  }
  show(who, userMenu(session, enter));
  if (session.auth && !session.user) return outside();

  entered = true;
  if (previous.user === session.user) {
    if (previous.address) history.replaceState(null, '', previous.address);
    resumeDrafts(previous.drafts);
  }
  delete previous.drafts;

  session.known = watchCluster();
  open();
}

// outside is shown to nobody.
function outside(title = 'Not signed in', why = 'Sign in to view this cluster.', go = 'Sign in') {
  cancelDialogs();
  leave();
  leave = () => {};
  show(menu);
  health.hidden = true;
  show(main, h('h1', null, title), h('p', null, why), h('button', {type: 'button', class: 'primary', onclick: enter}, go));
}

function endExpiredSession() {
  const prompt = signedIn() ? 'Your session has expired. Sign in again to continue.' : '';
  endSession(session, prompt, unsavedDrafts());
}

// reconsider finds out why a request was refused. It ends the session if the user is no longer the same, and otherwise
// withdraws what the user may no longer do.
async function reconsider() {
  let identity;
  try {
    identity = await whoAmI();
  } catch (error) {
    if (error.again) endExpiredSession();
    return; // the next refusal tries again
  }
  if (identity.auth !== session.auth || identity.user !== session.user) return endExpiredSession();

  const before = allowedActions(session);
  session.grants = identity.grants;
  if (before.every(action => may(session, action))) return;

  open();
  show(told, notice('warn', 'Your permissions have changed.'));
}

let reconsidering = null;

whenRefused(() => {
  if (!entered) return;
  reconsidering ??= reconsider().finally(() => {
    reconsidering = null;
  });
});

show(document.body, h('a', {class: 'skip', href: '#main', onclick: e => { e.preventDefault(); main.focus(); }}, 'Skip to content'),
  h('header', {class: 'sidebar'}, h('div', {class: 'brand'}, 'conclave'), health, menu, h('div', {class: 'session'}, clusterLabel, who)),
  h('div', {class: 'content'}, lost, told, main));
addEventListener('popstate', () => entered ? navigate() : cancelDialogs());
setConnectionFlags(line => connectionFlags(session, line));
watchMember(lost, session);
enter();
