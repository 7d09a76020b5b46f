// The frame: who is signed in, the menu, and the view that the address names.
import {call, signOut} from './api.js';
import {connectionFlags, learn, onSilence, watchMember} from './alive.js';
import {conditionsOf, warningBadge} from './conditions.js';
import {icon} from './icons.js';
import {allowedActions, may, noGrants} from './rights.js';
import {askAgain, askWho, userMenu, whoAmI} from './signin.js';
import {badge, cancelDialogs, h, healthKind, notice, reveal, setConnectionFlags, show, statusIcon} from './ui.js';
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
    const previous = told.textContent;
    show(told, notice('bad', error.message));
    if (told.textContent !== previous) reveal(told); // a failing poll must not keep the user from scrolling
  },
  canOpen(href) {
    const [id] = href.slice(1).split('?');
    return !identifying && offeredViews().some(v => v.id === id);
  },
  showHealth,
};
let leave = () => {};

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

const healthInterval = 5000; // milliseconds
let healthTime = 0;

// showHealth shows the verdict of conclave status and the number of warnings beside every view.
function showHealth(status) {
  const {health: word = 'unknown', headline = 'Cannot get the status of the cluster'} = status ?? {};
  healthTime = performance.now();
  health.hidden = session.auth && !session.user;
  health.title = headline;

  const kind = healthKind(word);
  const warnings = status && warningBadge(conditionsOf(status));
  const badges = h('span', null, badge(kind, statusIcon(kind), 'Cluster ' + word), warnings);
  if (!badges.isEqualNode(health.firstChild)) show(health, badges); // a replacement could swallow a click
}

// pollHealth keeps the verdict current while somebody looks, unless the front page does.
async function pollHealth() {
  if (!document.hidden && !health.hidden && performance.now() - healthTime > healthInterval) {
    const options = {prompt: false, signal: AbortSignal.timeout(healthInterval)};
    showHealth((await call('conclave/overview/show', {}, options).catch(() => ({}))).status);
  }
  setTimeout(pollHealth, 1000);
}

let identifying = false, outageShown = false, outageTimer;

// showOutage opens the front page if the cluster has no quorum, and resolves to whether it is open.
// Identifying the user requires a quorum, but the status does not.
async function showOutage() {
  const overview = !outageShown && await call('conclave/overview/show', {}, {prompt: false}).catch(error => {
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
        return await whoAmI(session);
      } catch (e) {
        if (e.code !== 14 && e.code !== 4 || !await showOutage()) throw e; // Unavailable, DeadlineExceeded
        await new Promise(resolve => setTimeout(resolve, 1000));
      }
    }
  } finally {
    clearInterval(outageTimer);
    identifying = outageShown = false;
  }
}

// enter identifies the user, asks them to sign in if necessary, and opens the view.
async function enter() {
  try {
    await identify();
    if (session.auth && !session.user && await askWho(session.named && `Your certificate is for ${session.named}, which is not a user of this cluster.`)) await whoAmI(session);
  } catch (e) { // then nothing is known, not even whether authentication is on
    return outside('Console unavailable', 'Cannot determine who you are: ' + e.message, 'Try again');
  }
  tell();
  if (session.auth && !session.user) return outside();
  session.known = know(); // it may take a second, when a member does not answer
  open();
}

// tell says who is signed in.
function tell() {
  show(who, userMenu(session, enter));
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

// back resumes after a new login, on the same page and, if the user is the same, with its content.
async function back() {
  const before = session.user;
  await whoAmI(session).catch(session.failed);
  tell();
  if (session.user !== before) open();
}

// reconsider offers what the user may do by now, after a right was missing.
async function reconsider() {
  if (!session.auth || !may(session, 'readAccess')) return; // nothing is offered that could go

  const before = allowedActions(session);
  await whoAmI(session).catch(() => {});
  if (before.every(action => may(session, action))) return;

  open();
  show(told, notice('warn', 'Your permissions have changed.'));
}

// know learns whose console this is, and which others there are.
async function know() {
  try {
    const overview = await call('conclave/overview/show');
    learn(session, overview);
    showHealth(overview.status);
    show(clusterLabel, h('span', {title: 'Cluster'}, icon('database'), h('b', null, session.cluster)));
  } catch (e) {
    showHealth();
    session.failed(e);
  }
}

show(document.body, h('a', {class: 'skip', href: '#main', onclick: e => { e.preventDefault(); main.focus(); }}, 'Skip to content'),
  h('header', {class: 'sidebar'}, h('div', {class: 'brand'}, 'conclave'), health, menu, h('div', {class: 'session'}, clusterLabel, who)),
  h('div', {class: 'content'}, lost, told, main));
addEventListener('popstate', () => { if (!identifying && (!session.auth || session.user)) navigate(); });
askAgain(back, () => { signOut(); session.user = ''; tell(); outside(); }, reconsider);
setConnectionFlags(line => connectionFlags(session, line));
watchMember(lost, session);
onSilence(() => {
  showHealth();
  healthTime = -Infinity; // ask again at once
});
pollHealth();
enter();
