// Leases with their keys, and the locks and elections that are made of them.
import {call} from './api.js';
import {icon} from './icons.js';
import {spell, unspell} from './keyname.js';
import {hex, lockOf, pageSize, readLease, readPage} from './leasereader.js';
import {showSpaces} from './names.js';
import {refresh} from './refresh.js';
import {rightsOf} from './rights.js';
import {revisionAndTime} from './timeline.js';
import {badge, countOf, danger, h, notice, number, pageHeader, patch, sectionHeader, show, showResult, table, withCode} from './ui.js';

export const id = 'leases';
export const title = 'Leases';
export const needs = 'browseKeys';

const keysInRow = 3;
const keysInDialog = 20;
const valueLength = 80; // bytes that are shown of a candidate's value

const keyText = key => showSpaces(spell(key));

// duration formats a number of seconds.
function duration(seconds) {
  if (seconds < 120) return seconds + ' s';
  if (seconds < 7200) return Math.round(seconds / 60) + ' min';
  if (seconds < 172800) return Math.round(seconds / 3600) + ' h';
  return Math.round(seconds / 86400) + ' days';
}

// unlisted says how many items follow those that are listed.
const unlisted = count => count > 0 && h('p', {class: 'hint'}, `and ${number(count)} more`);

// candidate shows the holder of a lock, or a waiter.
function candidate({lease: leaseID, value}, leases) {
  const lease = leases.find(({id}) => id === leaseID);
  const ellipsis = value.length > valueLength ? '...' : '';
  return [
    value !== '' && h('div', {class: 'key'}, keyText(value.slice(0, valueLength)) + ellipsis),
    h('div', {class: value ? 'hint' : null}, 'lease ', h('code', null, hex(leaseID)), lease && `, ${duration(lease.remaining)} left`),
  ];
}

function waiters({queue, length, exact}, leases) {
  if (length === 1) return exact ? 'none' : 'unknown';
  return h('details', null,
    h('summary', null, (exact ? '' : 'at least ') + number(length - 1)),
    h('ol', null, queue.slice(1).map(waiter => h('li', {'data-key': waiter.lease}, candidate(waiter, leases)))),
    unlisted(length - queue.length));
}

function lockRow(lock, leases) {
  const [holder] = lock.queue;
  const isElection = lock.queue.some(({value}) => value !== '');
  return {key: spell(lock.name), cells: [
    h('span', {class: 'key'}, keyText(lock.name)),
    isElection ? badge('accent', icon('leader'), 'Election') : badge('neutral', icon('lock'), 'Lock'),
    candidate(holder, leases),
    revisionAndTime(holder.since),
    waiters(lock, leases),
  ]};
}

// incompleteNotice says why there may be other locks than those that are listed.
function incompleteNotice({total, complete, omitted}) {
  if (total === null && !complete) {
    return notice('info', 'You do not have permission to list leases. Enter the full name of a lock or election that you can read.');
  }
  if (!complete) {
    return notice('warn', 'This list may be incomplete: not all leases and keys were searched. ',
      'To find a lock or election, enter its name.');
  }
  return omitted > 0 && notice('warn', `This list omits ${number(omitted)} more. To find a lock or election, enter its name.`);
}

function lockSection(data) {
  const {locks, leases, complete, prefix} = data;
  const none = prefix ?
    'No locks or elections with this prefix.' :
    withCode('No lock is held, and no election has a leader. `conclave lock NAME COMMAND` holds a lock while a command runs.');
  const rows = locks.map(lock => lockRow(lock, leases));

  return h('section', {class: 'stacked', 'aria-label': 'Locks and elections'},
    sectionHeader('Locks and elections'),
    incompleteNotice(data),
    (complete || rows.length > 0) && table(['Name', 'Kind', 'Held by', 'Since', 'Waiting'], rows, none));
}

function keysCell({keys}) {
  if (!keys) return 'hidden (no read permission)';
  if (keys.length === 0) return 'none';

  const line = key => h('div', {class: 'key', 'data-key': spell(key)}, keyText(key));
  return [
    keys.slice(0, keysInRow).map(line),
    keys.length > keysInRow && h('details', null,
      h('summary', null, number(keys.length - keysInRow) + ' more'),
      keys.slice(keysInRow, pageSize).map(line),
      unlisted(keys.length - pageSize)),
  ];
}

function leaseRow(lease, rights, revoke) {
  const mayRevoke = lease.keys?.every(key => rights.may('WRITE', key));
  const button = {type: 'button', class: 'quiet bad small', 'aria-label': 'Revoke lease ' + hex(lease.id), onclick: () => revoke(lease.id)};
  return {key: lease.id, cells: [
    h('code', null, hex(lease.id)),
    duration(lease.remaining),
    duration(lease.granted),
    keysCell(lease),
    mayRevoke && h('button', button, 'Revoke'),
  ]};
}

function pager({offset, total}, turnTo) {
  const end = Math.min(offset + pageSize, total);
  const current = offset / pageSize;
  const button = (text, target, disabled) => h('button', {type: 'button', disabled, onclick: () => turnTo(target)}, text);
  return h('div', {class: 'row'},
    h('span', {class: 'hint', role: 'status'}, `${number(offset + 1)} to ${number(end)} of ${countOf(total, 'lease')}`),
    button('Previous', current - 1, offset === 0),
    button('Next', current + 1, end === total));
}

function leaseSection(data, revoke, turnTo) {
  const rows = data.leases.map(lease => leaseRow(lease, data.rights, revoke));
  const isPaged = data.total > pageSize;
  const introduction = 'There are no leases. A key attached to a lease is deleted when the lease expires.';
  const none = isPaged ? 'The leases on this page have expired.' : introduction;

  return h('section', {class: 'stacked', 'aria-label': 'Leases'},
    sectionHeader('Leases', isPaged && pager(data, turnTo)),
    table(['Lease', 'Remaining TTL', 'Granted TTL', 'Keys', ''], rows, none));
}

function revocationEffect({id, keys}) {
  if (keys.length === 0) return h('p', null, 'No keys are attached to this lease.');
  return [
    h('p', null, countOf(keys.length, 'key') + ' will be deleted with it:'),
    h('ul', null, keys.slice(0, keysInDialog).map(key => h('li', {class: 'key'}, keyText(key)))),
    unlisted(keys.length - keysInDialog),
    keys.some(key => lockOf(key, id)) && notice('warn', 'Its client will lose a lock or leadership, and may not notice immediately.'),
  ];
}

// confirmAndRevoke resolves to a notice of the result, or to null if the user has canceled. etcd's API has no conditional
// revocation, so the keys are compared immediately before it.
async function confirmAndRevoke(id, cluster, signal) {
  const gone = notice('info', `Lease ${hex(id)} has already expired or been revoked.`);
  const announced = await readLease(id, signal);
  if (!announced) return gone;
  if (!announced.keys) return notice('bad', `You do not have permission to read the keys of lease ${hex(id)}.`);

  if (!await danger('Revoke lease', cluster, 'conclave lease revoke ' + hex(id), revocationEffect(announced))) return null;

  const current = await readLease(id);
  if (!current) return gone;
  if (JSON.stringify(current.keys) !== JSON.stringify(announced.keys)) {
    return notice('warn', `Lease ${hex(id)} was not revoked, because its keys have changed. To review them, select Revoke again.`);
  }

  await call('lease/revoke', {ID: id});
  return notice('good', `Revoked lease ${hex(id)}.`);
}

export function open(main, params, session) {
  const closed = new AbortController();
  const told = h('div', {'aria-live': 'polite'});
  const content = h('div');
  const filter = h('input', {
    type: 'search',
    value: params.get('name') ?? '',
    spellcheck: 'false',
    autocomplete: 'off',
    'aria-label': 'Name prefix',
    placeholder: 'Filter locks by prefix',
    oninput() {
      session.mark(filter.value ? {name: filter.value} : {});
      page.now();
    },
  });
  let pageNumber = 0;

  function turnTo(target) {
    pageNumber = target;
    return page.now();
  }

  async function revoke(id) {
    const result = await confirmAndRevoke(id, session.cluster, closed.signal).catch(error => notice('bad', error.message));
    if (!result || closed.signal.aborted) return;

    showResult(told, result);
    await page.now();
  }

  async function load(signal) {
    const prefix = unspell(filter.value);
    const data = await readPage(pageNumber, prefix, signal);
    const rights = await rightsOf(session);
    await session.known; // the flags of commands
    return {...data, prefix, rights};
  }

  const draw = data => patch(content, lockSection(data), data.total !== null && leaseSection(data, revoke, turnTo));
  const page = refresh({signal: closed.signal, load, draw});
  show(main, pageHeader(title, 'Leases, and the locks and elections that are built on them.', filter), told, page.status, content);
  return () => closed.abort();
}
