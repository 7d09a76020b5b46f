// The member cards of the front page.
import {now} from './clock.js';
import {icon} from './icons.js';
import {badge, bytes, h, number, statusIcon, unbroken, when} from './ui.js';

const expiryWarning = 7 * 86400; // seconds; a certificate with less left was not renewed in time
const skewWarning = 0.5; // seconds
const stateKinds = {healthy: 'good', unreachable: 'bad', corrupt: 'bad', damaged: 'bad', 'no leader': 'bad'};

const capitalize = text => text.charAt(0).toUpperCase() + text.slice(1);

// memberCards returns a card for each member in a response of conclave/overview/show. renewing lists those whose
// certificate renews automatically.
export function memberCards({status, members = [], member_id: servingID}, renewing) {
  const reports = new Map(members.map(m => [m.id, m.raft]));
  const skews = new Map((reports.get(servingID)?.peers ?? []).map(peer => [peer.id, peer.clock_skew_seconds ?? 0]));
  const anyHas = field => (status.members ?? []).some(member => member[field]);
  const placement = member => [
    anyHas('zone') && fact('Zone', member.zone ?? 'not set'),
    anyHas('leader_priority') && fact('Leader priority', String(member.leader_priority ?? 0)),
  ].filter(Boolean);
  return (status.members ?? []).map(member => {
    const report = reports.get(member.id), kind = stateKinds[member.state] ?? 'warn';
    const address = (member.client_urls ?? member.peer_urls ?? []).map(url => h('code', null, unbroken(url)));
    return h('article', {class: 'card member ' + (kind === 'bad' ? 'failed' : ''), 'aria-label': member.name},
      h('div', {class: 'row'},
        h('h3', {title: 'ID ' + member.id}, member.name),
        member.role === 'leader' ? badge('accent', icon('leader'), 'Leader') : badge('neutral', capitalize(member.role ?? 'voter')),
        badge(kind, statusIcon(kind), capitalize(member.state ?? 'unknown'))),
      h('div', {class: 'addresses'}, address),
      report ? facts(member, report, member.id === servingID ? 'reference' : clockSkew(skews.get(member.id)),
        renewing.includes(member), placement(member)) : failure(member));
  });
}

function failure({name, state, error}) {
  const summary = {unreachable: ' is not responding.', 'not started': ' has not started.'}[state] ?? ' did not report its status.';
  return h('div', {class: 'failure'}, icon('server'), h('b', null, name + summary), error && h('span', {class: 'hint'}, unbroken(error)));
}

function fact(label, value) {
  return h('div', null, h('dt', null, label), h('dd', null, value));
}

function facts(member, report, clock, renews, placement) {
  const free = Number(report.disk?.free_bytes ?? 0);
  return h('dl', null,
    fact('Lag', lag(member)),
    fact('Database', databaseSize(member)),
    fact('Free disk space', free ? bytes(free) : 'unknown'),
    fact('Clock', clock),
    fact('Certificate', renews ? 'renews automatically' : expiry(member)),
    fact('Version', member.version || 'unknown'),
    placement);
}

function expiry({certificate_expires: expires}) {
  if (!expires) return 'none';
  const time = Date.parse(expires) / 1000, left = time - now() / 1000;
  return h('span', {class: left < expiryWarning ? 'warn' : null}, left < 0 ? 'expired ' : 'expires ', when(time));
}

function lag({lag: entries, state}) {
  if (entries === undefined) return 'unknown';
  return h('span', {class: state === 'lagging' ? 'warn' : null}, Number(entries) === 1 ? '1 entry' : number(entries) + ' entries');
}

function databaseSize({db_size_in_use: used, db_quota: quota}) {
  if (used === undefined) return 'unknown';
  if (!(Number(quota) > 0)) return bytes(used);
  return [h('span', {class: used > 0.8 * quota ? 'warn' : null}, bytes(used)), h('span', {class: 'muted'}, ' of ' + bytes(quota))];
}

function clockSkew(seconds) {
  if (seconds === undefined) return 'unknown';
  const offset = Math.abs(seconds);
  if (offset < 0.01) return 'in sync';
  return h('span', {class: offset > skewWarning ? 'warn' : null}, offset.toFixed(3) + (seconds > 0 ? ' s ahead' : ' s behind'));
}
