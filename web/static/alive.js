// Whether the member whose console this is answers, and where else there is one.
import {proxy, reachesMember, signedIn} from './api.js';
import {h, notice, quote, show} from './ui.js';

const pause = 600, patience = 1000; // ms: together less than the two seconds after which one should know
const remotePatience = 3000; // ms, for the member behind conclave console, which may be far away

const silence = new EventTarget();

// onSilence calls a function whenever the member stops responding, until the signal aborts. The connections to a
// frozen member stay open, so they do not show it.
export function onSilence(listener, signal) {
  silence.addEventListener('silence', () => listener(), {signal});
}

// watchMember says in an element when the member stops to answer, and offers the consoles of others.
export function watchMember(into, session) {
  let shown = null;
  const report = problem => {
    if (problem === shown) return;
    shown = problem;
    show(into, problem?.(session));
    if (problem) silence.dispatchEvent(new Event('silence'));
  };
  const probe = async () => {
    const request = fetch('icon.svg', {method: 'HEAD', cache: 'no-store', signal: AbortSignal.timeout(patience)});
    const failure = await request.then(() => null, error => error);
    if (!proxy) return report(failure && offer);

    // A timeout does not show that the command has stopped: other tabs may hold all of the browser's connections to it.
    if (failure && failure.name !== 'TimeoutError') return report(offer);

    const late = setTimeout(report, remotePatience, noMember);
    report(await reachesMember() ? null : noMember);
    clearTimeout(late);
  };
  const look = async () => {
    if (!document.hidden) await probe();
    setTimeout(look, pause);
  };
  look();
}

const noMember = () => notice('bad', h('b', null, 'conclave console gets no response from the member.'),
  ' This page resumes when one of its endpoints responds. To find the cause, such as a lost quorum or a revoked certificate, run ',
  h('code', null, `conclave ${proxy.flags} status`), '.');

// learn fills in members, member and cluster of the session from an answer of conclave/overview/show. ID is
// the id as other calls of the gateway write it.
export function learn(session, {member_id, members = [], cluster_name}) {
  const here = members.find(m => m.id === member_id);
  session.members = members.toSorted((a, b) => (a.name ?? '').localeCompare(b.name ?? '', 'en', {numeric: true})).map(m => ({...m, ID: BigInt('0x' + m.id).toString()}));
  session.member = here?.name ?? '';
  session.id = here?.raft?.cluster_id ?? session.id;
  session.cluster = cluster_name || session.id;
}

function offer(session) {
  if (proxy) return notice('bad', h('b', null, 'conclave console is not responding.'), ' Run it again, and open the link that it prints.');
  const others = elsewhere(session);
  return notice('bad', h('b', null, (session.member || 'This member') + ' is not responding.'),
    others.length ? [' Continue on ', others] : ' No other console is known. This page resumes when the member recovers.',
    others.length ? '. The same page opens there; you may need to sign in again.' : '');
}

const servingMember = session => session.members.find(m => m.name === session.member);

// onConsolePort tells whether this page came from --listen-console-urls, which the command line cannot use.
const onConsolePort = session => (servingMember(session)?.figures?.console_urls ?? []).some(u => new URL(u).port === location.port);

// connectionFlags returns the flags with which the command line reaches this cluster as this user.
export function connectionFlags(session, line) {
  if (proxy) return proxy.flags;
  const endpoints = onConsolePort(session) ? servingMember(session).client_urls.join(',') : location.origin;
  const login = signedIn() && !line.includes(' --user '); // some commands have their own --user
  return '--endpoints ' + quote(endpoints) + (login ? ' --user ' + quote(session.user) : '');
}

// elsewhere links to the same place of the other members' consoles: at ports for browsers if this page is from one.
// Behind conclave console there are none, because the browser has no credentials for them.
function elsewhere(session) {
  if (proxy) return [];
  const here = servingMember(session), browsers = onConsolePort(session);
  return session.members.filter(m => m !== here && !m.error).flatMap(m => {
    const url = (browsers ? m.figures?.console_urls : m.client_urls)?.find(u => u.startsWith('http'));
    return url ? [[m.name || m.id, url + '/console/']] : [];
  }).map(([name, url], i) => [i ? ', ' : '', h('a', {href: url, onclick: e => { e.currentTarget.href = url + location.hash; }}, name)]);
}
