// Leases with their keys, and the locks and elections that are made of them: keys below a name,
// each with the lease that its last part names; the oldest key holds.
import {after, call, decode, encode, printable} from './api.js';
import {icon} from './icons.js';
import {fromBytes} from './keyname.js';
import {rightsOf} from './rights.js';
import {revisionAndTime} from './timeline.js';
import {badge, countOf, danger, h, notice, pageHeader, sectionHeader, show, showResult, table, withCode} from './ui.js';

export const id = 'leases', title = 'Leases';
export const needs = 'browseKeys';

const atOnce = 6, page = 100;
const hex = lease => BigInt(lease).toString(16);

// span is a number of seconds as people read it.
function span(seconds) {
  const s = Math.max(0, Math.round(seconds));
  if (s < 120) return s + ' s';
  if (s < 7200) return Math.round(s / 60) + ' min';
  return s < 172800 ? Math.round(s / 3600) + ' h' : Math.round(s / 86400) + ' days';
}

// nameOf is the name of the lock or election that a key of a lease belongs to, null for other keys.
function nameOf(key, lease) {
  const end = '/' + hex(lease), at = key.length - end.length;
  return at > 0 && String.fromCharCode(...key.subarray(at)) === end ? key.subarray(0, at) : null;
}

// look asks for leases, a few at a time. Those that have ended meanwhile are left out.
async function look(ids, signal) {
  const found = [], left = [...ids];
  const one = async () => {
    for (let ID = left.shift(); ID; ID = left.shift()) {
      let l, hidden = false;
      try {
        l = await call('lease/timetolive', {ID, keys: true}, {signal});
      } catch (e) {
        if (!e.denied) throw e;
        hidden = true;
        l = await call('lease/timetolive', {ID}, {signal});
      }
      if (Number(l.TTL ?? 0) >= 0) found.push({ID, granted: Number(l.grantedTTL), ends: performance.now() + 1000 * Number(l.TTL ?? 0), hidden, keys: (l.keys ?? []).map(decode)});
    }
  };
  await Promise.all(Array.from({length: atOnce}, one));
  return found.sort((a, b) => a.ends - b.ends);
}

// queue is who holds a name and who waits for it, the oldest first.
async function queue(name, signal) {
  const key = new Uint8Array([...name, 47]);
  const r = await call('kv/range', {key: encode(key), range_end: encode(after(key)), sort_target: 'CREATE', sort_order: 'ASCEND', limit: page}, {signal});
  const all = (r.kvs ?? []).map(kv => ({lease: kv.lease ?? '0', since: kv.create_revision, key: decode(kv.key), value: decode(kv.value)}));
  return {name, count: Number(r.count ?? 0), all: all.filter(k => k.lease !== '0' && nameOf(k.key, k.lease)?.length === name.length)};
}

export function open(main, params, session) {
  const end = new AbortController(), {signal} = end, clocks = new Map();
  const locks = h('section', {class: 'stacked', 'aria-label': 'Locks and elections'}), leases = h('section', {class: 'stacked', 'aria-label': 'Leases'});
  const field = h('input', {type: 'search', value: params.get('name') ?? '', spellcheck: 'false', autocomplete: 'off', 'aria-label': 'Name prefix', placeholder: 'Filter locks by prefix'});
  const told = h('div', {'aria-live': 'polite'});
  let shown = page, timer, turn = 0, rights;

  // left is the time that a lease has, counted down.
  const left = lease => {
    const e = h('span');
    clocks.set(e, lease);
    tell(e, lease);
    return e;
  };
  const tell = (e, lease) => { e.textContent = span((lease.ends - performance.now()) / 1000); };
  const tick = setInterval(() => clocks.forEach((lease, e) => tell(e, lease)), 1000);

  const who = (k, byID) => {
    const lease = byID.get(k.lease), value = printable(k.value);
    return [
      value ? h('div', {class: 'key'}, value.length > 80 ? value.slice(0, 80) + '...' : value) : null,
      h('div', {class: value ? 'hint' : null}, 'lease ', h('code', null, hex(k.lease)), lease ? [', ', left(lease), ' left'] : null)];
  };

  // keysOf are the first keys of a lease.
  const keysOf = l => {
    if (l.hidden) return 'hidden (no read permission)';
    const line = k => h('div', {class: 'key'}, printable(k));
    return l.keys.length === 0 ? 'none' : [l.keys.slice(0, 3).map(line),
      l.keys.length > 3 ? h('details', null, h('summary', null, (l.keys.length - 3) + ' more'), l.keys.slice(3, 1000).map(line)) : null];
  };

  const showLocks = (queues, byID) => show(locks, sectionHeader('Locks and elections'),
    table(['Name', 'Kind', 'Held by', 'Since', 'Waiting'], queues.map(q => [
      h('span', {class: 'key'}, printable(q.name)), q.all.some(k => k.value.length) ? badge('accent', icon('leader'), 'Election') : badge('neutral', icon('lock'), 'Lock'),
      who(q.all[0], byID), revisionAndTime(q.all[0].since),
      q.all.length === 1 ? 'none' : h('details', null, h('summary', null, String(q.all.length - 1)), h('ol', null, q.all.slice(1).map(k => h('li', null, who(k, byID))))),
    ]), field.value ? 'No locks or elections with this prefix.' : withCode('No lock is held, and no election has a leader. `conclave lock NAME COMMAND` holds a lock while a command runs.')));

  const showLeases = (list, total) => show(leases, sectionHeader('Leases'),
    table(['Lease', 'Remaining TTL', 'Granted TTL', 'Keys', ''], list.map(l => [
      h('code', null, hex(l.ID)), left(l), span(l.granted), keysOf(l),
      l.hidden || !l.keys.every(k => rights.may('WRITE', fromBytes(k))) ? null : h('button', {type: 'button', class: 'quiet bad small', 'aria-label': 'Revoke lease ' + hex(l.ID), onclick: () => revoke(l.ID)}, 'Revoke'),
    ]), 'There are no leases. A key attached to a lease is deleted when the lease expires.'),
    total > shown ? h('div', {class: 'row'}, `${shown} of ${countOf(total, 'lease')} `, h('button', {type: 'button', onclick: () => { shown += page; load(); }}, 'Show more')) : null);

  async function revoke(ID) {
    try {
      const [l] = await look([ID], signal);
      if (!l) return load();
      const what = l.keys.length === 0 ? h('p', null, 'No keys are attached to this lease.') : [
        h('p', null, countOf(l.keys.length, 'key') + ' will be deleted with it:'),
        h('ul', null, l.keys.slice(0, 20).map(k => h('li', {class: 'key'}, printable(k)))), l.keys.length > 20 ? h('p', null, `and ${l.keys.length - 20} more`) : null,
        l.keys.some(k => nameOf(k, ID)) ? notice('warn', 'Its client will lose a lock or leadership, and may not notice immediately.') : null];
      if (!await danger('Revoke lease', session.cluster, 'conclave lease revoke ' + hex(ID), what)) return;
      await call('lease/revoke', {ID}, {signal});
      await load();
      showResult(told, notice('good', 'Revoked lease ' + hex(ID) + '.'));
    } catch (e) {
      showResult(told, notice('bad', e.message));
    }
  }

  // named shows one name to a user who may not see all leases.
  async function named() {
    show(leases);
    if (!field.value) return show(locks, notice('info', 'You do not have permission to list leases. Enter the full name of a lock or election that you can read.'));
    const q = await queue(new TextEncoder().encode(field.value), signal);
    showLocks(q.all.length ? [q] : [], new Map((await look(q.all.map(k => k.lease), signal)).map(l => [l.ID, l])));
  }

  // busy: somebody reads or points at something that a new table would take away.
  const busy = () => document.hidden || document.querySelector('dialog') || main.querySelector('details[open]') || locks.contains(document.activeElement) || leases.contains(document.activeElement);
  const later = count => {
    clearTimeout(timer);
    if (!signal.aborted) timer = setTimeout(() => busy() ? later(count) : load(), 3000 + 50 * count);
  };

  async function load() {
    const mine = ++turn; // a later call of load, or of typing, makes this one's answer old
    let count = 0;
    try {
      rights ??= await rightsOf(session);
      const ids = ((await call('lease/leases', {}, {signal})).leases ?? []).map(l => l.ID);
      const list = await look(ids.slice(0, shown), signal), names = new Map();
      for (const l of list) for (const k of l.keys) {
        const name = nameOf(k, l.ID);
        if (name && printable(name).startsWith(field.value)) names.set(printable(name), name);
      }
      const queues = await Promise.all([...names.keys()].sort().slice(0, page).map(n => queue(names.get(n), signal)));
      if (mine !== turn) return;
      count = list.length;
      clocks.clear();
      showLocks(queues.filter(q => q.all.length), new Map(list.map(l => [l.ID, l])));
      showLeases(list, ids.length);
    } catch (e) {
      if (mine !== turn) return;
      if (e.denied) await named().catch(session.failed); else session.failed(e);
    }
    later(count);
  }

  field.addEventListener('input', () => { session.mark(field.value ? {name: field.value} : {}); load(); });
  show(main, pageHeader(title, 'Leases, and the locks and elections that are built on them.', field), told, locks, leases);
  show(locks, h('p', {class: 'empty', role: 'status'}, 'Loading...'));
  load();
  return () => { end.abort(); clearInterval(tick); clearTimeout(timer); };
}
