// The audit logs of all members: who requested what, and how that was decided. `conclave audit search` uses the same search.
import {advance, idOf, isRunning, newSearch} from './auditsearch.js';
import {describe, namedWrites} from './auditwords.js';
import {now} from './clock.js';
import {icon} from './icons.js';
import {rangeOf, scopes, spanOf, words} from './ranges.js';
import {unspell} from './keyname.js';
import {refresh} from './refresh.js';
import {badge, emptyState, h, multiline, notice, pageHeader, patch, show, unbroken, visible, when} from './ui.js';

export const id = 'audit', title = 'Audit log';
export const needs = 'readAccess';

const head = ['Time', 'Event', 'Client', 'Member'];
// What people look for: kinds of change, or else a part of the method's name.
const methods = {
  '': 'all operations', 'put,delete': 'changes of keys', put: 'puts', delete: 'deletions', access: 'changes of access', 'KV/': 'all requests for keys',
  'Auth/Authenticate': 'password logins', 'conclave-join/': 'OIDC logins and join tokens', 'LoginRule': 'login rules', 'Auth/': 'users and roles',
  'Lease/': 'leases', 'PKI/': 'certificates', 'Cluster/': 'members', 'Maintenance/': 'maintenance',
};
// Links that were saved from version 0.5.0 or older name the kinds by these methods.
const methodOfKinds = {'put,delete': 'KV/', put: 'KV/Put', delete: 'KV/DeleteRange', access: 'Auth/'};
const times = {'': 'at any time', 3600: 'in the last hour', 86400: 'in the last day', 604800: 'in the last week'};
const decisions = {'': 'any result', allowed: 'allowed', denied: 'denied', failed: 'failed'};
const aboutLimits = 'For changes to the permissions of a role, search for the role. ' +
  'Certificates issued with the cluster secret are not in the audit log; see conclave cert list.';

// changesOf lists the changes of a transaction that match the search, or else its operations, without the branch that did not run.
function changesOf(r, changes) {
  if (namedWrites(r).length === 1) return null; // the sentence says it all
  const skipped = {true: 'else', false: 'then'}[r.succeeded];
  const ops = r.ops && changes?.length ? changes.map(c => ({...c, op: c.kind})) :
    (r.ops ?? []).filter(o => o.op !== 'compare' && o.in?.split('/')[0] !== skipped);
  return [ops.slice(0, 3).map(o => h('div', {class: 'hint key'}, o.op + ' ' + words(spanOf(o), ''))),
    ops.length > 3 && h('div', {class: 'hint'}, 'and ' + (ops.length - 3) + ' more')];
}

// parse reads lease IDs as text, because a number would round them.
const parse = line => JSON.parse(line.replace(/(,"(?:lease|granted)":)(-?\d+)/g, '$1"$2"'));

// claims lists those of an OIDC token or a login rule. Anybody can write the claims of a token that is not verified.
function claims({claims: list, verified}) {
  return list?.length > 0 && [verified === false && badge('warn', 'Unverified claims'), h('ul', {class: 'plain hint claims'}, list.map(claim => h('li', null, h('code', null, claim))))];
}

function eventOf(r, {member, changes, uncertain}, members) {
  const {sentence, facts} = describe(r, member, members);
  const refused = !r.event && r.decision !== 'allowed';
  const remarks = [refused && (r.error ?? r.code), uncertain, facts.join(', ')].filter(Boolean);
  return [
    h('div', {class: 'sentence'}, sentence, refused && [' ', r.decision === 'denied' ? badge('bad', 'Denied') : badge('warn', 'Failed')], uncertain && [' ', badge('warn', 'Uncertain')]),
    changesOf(r, changes), remarks.map(text => h('div', {class: 'hint'}, unbroken(text))), claims(r)];
}

// rowsOf shows a match, and its full record if it is expanded.
function rowsOf(match, members, expanded, toggle) {
  const {record: line, member, time} = match;
  let record;
  try {
    record = parse(line);
  } catch {
    return h('tr', {'data-key': idOf(match)}, h('td', {colspan: head.length}, h('code', null, line)));
  }

  const cells = [eventOf(record, match, members), record.remote && unbroken(record.remote.replace(/:\d+$/, '')), member];
  const button = h('button', {
    type: 'button',
    class: 'quiet small',
    'aria-expanded': String(expanded),
    'aria-label': `Show full record ${record.seq} of ${member}`,
    title: 'Show the full record',
    onclick: toggle,
  }, icon('chevron'), when(Date.parse(time ?? record.time) / 1000));
  const fullText = () => multiline(JSON.stringify(record, null, 2).split('\n').map(visible).join('\n'));

  return [
    h('tr', {'data-key': idOf(match)}, h('td', null, button), cells.map((cell, i) => h('td', {'data-head': head[i + 1]}, cell))),
    expanded && h('tr', {'data-key': 'full ' + idOf(match)}, h('td', {colspan: head.length}, h('pre', null, fullText()))),
  ];
}

const isAboutReads = gap => gap.reason === 'reads_not_logged';

// hints says where the filters cover less than they may seem to.
function hints({about: name, key, scope}) {
  return [
    name !== '' && aboutLimits,
    key !== '' && 'Deletions by a lease cannot be found by key.',
    key.includes('*') && '* is not a wildcard, and matches only a literal *.',
    key.endsWith('/') && scope === 'key' && `This covers only the key itself. For all keys that begin with it, select "${scopes.below}".`,
  ].filter(Boolean).map(text => h('p', {class: 'hint'}, text));
}

// summary says what a search has read so far, and what is missing.
function summary({gaps = [], searched = [], next}, empty) {
  const logs = searched.map((log, i) => [i ? ', ' : '', h('b', null, log.member), ' (back to ', when(Date.parse(log.since) / 1000), ')']);
  const nothing = next ? 'No matches among the newest records.' : 'No matching records' + (gaps.length ? ' in the logs that were searched.' : '.');
  const heading = gaps.every(isAboutReads) ? 'Reads may be missing.' : 'The result is incomplete.';
  return [
    gaps.length > 0 && notice('warn', h('span', null, h('b', null, heading), gaps.map(gap => [h('br'), unbroken(gap.message)]))),
    logs.length > 0 && h('p', {class: 'hint'}, 'Searched ', logs, '.', next && ' Older records have not been searched yet.'),
    empty && emptyState('search', nothing),
  ];
}

// New records are not inserted: on a busy cluster, they would push away the one that is being read.
const newerNotice = onclick => notice('info', 'There are newer records. ',
  h('button', {type: 'button', class: 'quiet small', onclick}, 'Show newer records'));

export function open(main, params, session) {
  const at = Object.fromEntries(params);
  if (!(at.method in methods)) at.method = Object.keys(methodOfKinds).find(kinds => methodOfKinds[kinds] === at.method);
  const choice = (name, label, options) => h('select', {'aria-label': label}, Object.entries(options).map(([v, t]) => h('option', {value: v, selected: v === (at[name] ?? '')}, t)));
  const user = h('input', {type: 'search', value: at.user ?? '', placeholder: 'By any user', 'aria-label': 'User', autocomplete: 'off', spellcheck: 'false'});
  const subject = h('input', {type: 'search', value: at.about ?? '', placeholder: 'About anyone', 'aria-label': 'Affected user or role', autocomplete: 'off', spellcheck: 'false'});
  const method = choice('method', 'Operation', methods), decision = choice('decision', 'Result', decisions), time = choice('time', 'Time', times);
  const scope = choice('scope', 'Range', {'': scopes.below, key: scopes.key}), key = h('input', {type: 'search', class: 'key', value: at.key ?? '', placeholder: 'Any key', 'aria-label': 'Key', autocomplete: 'off', spellcheck: 'false'});
  const closed = new AbortController();
  const told = h('div', {'aria-live': 'polite'});
  const records = h('div');
  const expanded = new Set();
  let search;
  let shown; // differs from search until a new search has its first response
  let place;
  let typing;

  const readFilters = () => ({
    user: user.value, about: subject.value, decision: decision.value,
    ...(method.value in methodOfKinds ? {kinds: method.value.split(',')} : {method: method.value}),
    ...(time.value && {since: String(Math.floor(now() / 1000) - Number(time.value))}),
    ...(key.value && rangeOf(scope.value || 'below', unspell(key.value))),
  });

  function startSearch() {
    const fields = {user, about: subject, method, decision, time, key, scope};
    place = Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, field.value]));
    session.mark(Object.fromEntries(Object.entries(place).filter(([, value]) => value)));
    search = newSearch(readFilters());
  }

  function searchAgain() {
    if (closed.signal.aborted) return;
    startSearch();
    page.now();
  }

  function searchOlder() {
    search = {...search, found: 0, requests: 0};
    return page.now();
  }

  function toggle(id) {
    if (!expanded.delete(id)) expanded.add(id);
    drawRecords(shown);
  }

  function drawRecords({matches, next}) {
    const rows = matches.map(match => rowsOf(match, session.members, expanded.has(idOf(match)), () => toggle(idOf(match))));
    patch(records,
      matches.length > 0 && h('div', {class: 'scroll stacked records', tabindex: 0, role: 'region', 'aria-label': 'Records'},
        h('table', null, h('thead', null, h('tr', null, head.map(text => h('th', {scope: 'col'}, text)))), h('tbody', null, rows))),
      next && h('button', {type: 'button', onclick: searchOlder}, 'Search older records'));
  }

  function draw(result) {
    search = result;
    shown = result;
    patch(told,
      result.hasNewer && newerNotice(searchAgain),
      summary(result, result.matches.length === 0),
      hints(place),
      result.userHint && h('p', {class: 'hint'}, result.userHint));
    drawRecords(result);
    if (isRunning(result)) queueMicrotask(page.now);
  }

  // stale withdraws the records of other filters.
  function stale() {
    if (search.filters === shown?.filters) return;
    patch(told);
    patch(records);
  }

  async function load(signal) {
    await session.known; // the names of members
    return advance(search, signal);
  }

  const onsubmit = event => {
    event.preventDefault();
    searchAgain();
  };
  const oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(searchAgain, 250);
  };
  const form = h('form', {class: 'row filters', role: 'search', onsubmit, oninput},
    user, subject, method, decision, time, h('div', {class: 'row key-filter'}, scope, key));
  const description = ['Who did what, newest first. Allowed reads are logged only with ', h('code', null, '--audit-level all'), '.'];

  startSearch();
  const page = refresh({signal: closed.signal, interval: 5000, load, draw, stale});
  show(main, pageHeader(title, description), form, page.status, told, records);
  return () => closed.abort();
}
