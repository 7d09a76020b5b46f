// The audit logs of all members: who requested what, and how that was decided. `conclave audit search` uses the same search.
import {call} from './api.js';
import {now} from './clock.js';
import {rangeOf, scopes, spanOf, words} from './ranges.js';
import {unspell} from './keyname.js';
import {badge, emptyState, h, multiline, notice, pageHeader, show, visible, when} from './ui.js';

export const id = 'audit', title = 'Audit log';
export const may = session => !session.auth || session.root;

const page = 100, head = ['Time', 'Member', 'User', 'Operation', 'Target', 'Result'];
// maxRequests bounds the pages that one search reads before the user has to continue it.
const maxRequests = 25;
// What people look for: kinds of change, or else a part of the method's name.
const methods = {
  '': 'all operations', 'put,delete': 'changes of keys', put: 'puts', delete: 'deletions', access: 'changes of access', 'KV/': 'all requests for keys',
  'Auth/Authenticate': 'password logins', 'conclave-join/': 'OIDC logins and join tokens', 'LoginRule': 'login rules', 'Auth/': 'users and roles',
  'Lease/': 'leases', 'PKI/': 'certificates', 'Cluster/': 'members', 'Maintenance/': 'maintenance',
};
// Up to version 0.5.0, links and members know the kinds only by these methods.
const methodOfKinds = {'put,delete': 'KV/', put: 'KV/Put', delete: 'KV/DeleteRange', access: 'Auth/'};
const times = {'': 'at any time', 3600: 'in the last hour', 86400: 'in the last day', 604800: 'in the last week'};
const decisions = {'': 'any result', allowed: 'allowed', denied: 'denied', failed: 'failed'};
const aboutLimits = 'For changes to the permissions of a role, search for the role. ' +
  'Certificates issued with the cluster secret are not in the audit log; see conclave cert list.';
const readLimits = 'Allowed reads appear only if members run with --audit-level all. Version 0.6.0 does not report that they are missing.';

// Fields that every record has, or that are shown separately.
const known = new Set(['seq', 'time', 'member', 'user', 'proof', 'auth', 'remote', 'via', 'rpc', 'key', 'range_end', 'ops', 'more_writes', 'steps_recorded', 'decision', 'code', 'error', 'latency_ms', 'prev', 'hash', 'event',
  'certificate_cn', 'certificate_uri', 'certificate_serial', 'revision', 'claims', 'verified']);

// about describes the target of a record. Of a transaction it shows the matching changes, if the search has any.
function about(r, changes) {
  const ops = r.ops && changes?.length ? changes.map(c => ({...c, op: c.kind})) : (r.ops ?? []).filter(o => o.op !== 'compare');
  const facts = Object.entries(r).filter(([name]) => !known.has(name)).map(([name, value]) => name + ' ' + (isLease(name) ? BigInt(value).toString(16) : value));
  return [r.key !== undefined && h('span', {class: 'key'}, words(spanOf(r), '')),
    ops.slice(0, 3).map(o => h('div', {class: 'key'}, o.op + ' ' + words(spanOf(o), ''))), ops.length > 3 && h('div', null, 'and ' + (ops.length - 3) + ' more'),
    facts.length > 0 && h('div', {class: 'hint'}, facts.join(', ')), claims(r)];
}

const isLease = name => name === 'lease' || name === 'granted';

// parse reads lease IDs as text, because a number would round them.
const parse = line => JSON.parse(line.replace(/(,"(?:lease|granted)":)(-?\d+)/g, '$1"$2"'));

// claims lists those of an OIDC token or a login rule. Anybody can write the claims of a token that is not verified.
function claims({claims: list, verified}) {
  return list?.length > 0 && [verified === false && badge('warn', 'Unverified claims'), h('ul', {class: 'plain hint claims'}, list.map(claim => h('li', null, h('code', null, claim))))];
}

function row({record: line, member, time, changes, uncertain}) {
  let r;
  try { r = parse(line); } catch { return h('tr', null, h('td', {colspan: head.length}, h('code', null, line))); }
  const cells = r.event ? [h('i', null, 'audit log'), r.event, about(r), ''] : [
    [h('b', null, r.user || 'anonymous'), h('div', {class: 'hint'}, [r.proof !== 'none' && r.proof, r.remote].filter(Boolean).join(', '))],
    'verified' in r ? 'OIDC login' : (r.rpc ?? '').replace(/^\/.*\.(?=\w+\/)/, ''),
    [about(r, changes), uncertain && [badge('warn', 'Uncertain'), h('div', {class: 'hint'}, uncertain)]],
    r.decision === 'allowed' ? badge('good', 'Allowed') : [r.decision === 'denied' ? badge('bad', 'Denied') : badge('warn', 'Failed'), h('div', {class: 'hint'}, r.error ?? r.code)]];
  const full = h('tr', {hidden: true}, h('td', {colspan: head.length}, h('pre', null, multiline(JSON.stringify(r, null, 2).split('\n').map(visible).join('\n')))));
  const more = h('button', {type: 'button', class: 'quiet small', 'aria-expanded': 'false', 'aria-label': 'Show full record ' + r.seq + ' of ' + member, onclick: () => {
    full.hidden = !full.hidden;
    more.setAttribute('aria-expanded', String(!full.hidden));
  }}, when(Date.parse(time ?? r.time) / 1000));
  return [h('tr', null, h('td', null, more), [member, ...cells].map((c, i) => h('td', {'data-head': head[i + 1]}, c))), full];
}

// search returns one page. A member of version 0.5.0 or older can search only its own log.
async function search(filters, cursor, signal, session) {
  try {
    return await call('conclave/audit/search', {...filters, cursor}, {signal});
  } catch (e) {
    if (e.status !== 404) throw e;
  }

  const {kinds, about: _, ...supported} = filters;
  const r = await call('conclave/audit/records', {...supported, method: methodOfKinds[kinds] ?? filters.method, before: cursor}, {signal});
  await session.known;
  return {
    matches: (r.records ?? []).map(record => ({record, member: session.member || 'this member'})),
    next: Number(r.next ?? 0) ? r.next : undefined,
    gaps: [{message: 'The responding member runs version 0.5.0 or older. It searched only its own log, by method instead of effect, and not by affected name.'}],
  };
}

const isAboutReads = gap => gap.reason === 'reads_not_logged' || gap.reason === 'reads_unknown';

// hints says where the filters cover less than they may seem to.
function hints({about: name, method, decision, key, scope}, {gaps = []}) {
  const includesReads = !(method in methodOfKinds) && decision !== 'denied';
  return [
    name !== '' && aboutLimits,
    includesReads && !gaps.some(isAboutReads) && readLimits,
    key.includes('*') && '* is not a wildcard, and matches only a literal *.',
    key.endsWith('/') && scope === 'key' && `This covers only the key itself. For all keys that begin with it, select "${scopes.below}".`,
  ].filter(Boolean).map(text => h('p', {class: 'hint'}, text));
}

// userHint points out a name that may be misspelled.
async function userHint(name, signal) {
  try {
    const {users = []} = await call('auth/user/list', {}, {signal});
    return users.includes(name) ? '' : `User "${name}" does not exist. Unless it was deleted, check the name.`;
  } catch (e) {
    return `Cannot check whether user "${name}" exists: ${e.message}`;
  }
}

// summary says what a search has read so far, and what is missing.
function summary({gaps = [], searched = [], next}, empty) {
  const logs = searched.map((log, i) => [i ? ', ' : '', h('b', null, log.member), ' (back to ', when(Date.parse(log.since) / 1000), ')']);
  const nothing = next ? 'No matches among the newest records.' : 'No matching records' + (gaps.length ? ' in the logs that were searched.' : '.');
  const heading = gaps.every(isAboutReads) ? 'Reads may be missing.' : 'The result is incomplete.';
  return [
    gaps.length > 0 && notice('warn', h('span', null, h('b', null, heading), gaps.map(gap => [h('br'), gap.message]))),
    logs.length > 0 && h('p', {class: 'hint'}, 'Searched ', logs, '.', next && ' Older records have not been searched yet.'),
    empty && emptyState('search', nothing),
  ];
}

export function open(main, params, session) {
  const at = Object.fromEntries(params);
  if (!(at.method in methods)) at.method = Object.keys(methodOfKinds).find(kinds => methodOfKinds[kinds] === at.method);
  const choice = (name, label, options) => h('select', {'aria-label': label}, Object.entries(options).map(([v, t]) => h('option', {value: v, selected: v === (at[name] ?? '')}, t)));
  const user = h('input', {type: 'search', value: at.user ?? '', placeholder: 'By any user', 'aria-label': 'User', autocomplete: 'off', spellcheck: 'false'});
  const subject = h('input', {type: 'search', value: at.about ?? '', placeholder: 'About anyone', 'aria-label': 'Affected user or role', autocomplete: 'off', spellcheck: 'false'});
  const method = choice('method', 'Operation', methods), decision = choice('decision', 'Result', decisions), time = choice('time', 'Time', times);
  const scope = choice('scope', 'Range', {'': scopes.below, key: scopes.key}), key = h('input', {type: 'search', class: 'key', value: at.key ?? '', placeholder: 'Any key', 'aria-label': 'Key', autocomplete: 'off', spellcheck: 'false'});
  const rows = h('tbody'), told = h('div', {'aria-live': 'polite'}), older = h('button', {type: 'button', hidden: true, onclick: () => look(next)}, 'Search older records');
  const sheet = h('div', {class: 'scroll stacked', tabindex: 0, role: 'region', 'aria-label': 'Records', hidden: true},
    h('table', null, h('thead', null, h('tr', null, head.map(t => h('th', {scope: 'col'}, t)))), rows));
  let next, filters, asking = new AbortController(), typing;

  const readFilters = () => ({
    user: user.value, about: subject.value, decision: decision.value, limit: page,
    ...(method.value in methodOfKinds ? {kinds: method.value.split(',')} : {method: method.value}),
    ...(time.value && {since: String(Math.floor(now() / 1000) - Number(time.value))}),
    ...(key.value && rangeOf(scope.value || 'below', unspell(key.value))),
  });

  // look starts a search, or continues it at a cursor.
  const look = async cursor => {
    asking.abort();
    const {signal} = asking = new AbortController();
    const place = {user: user.value, about: subject.value, method: method.value, decision: decision.value, time: time.value, key: key.value, scope: scope.value};
    session.mark(Object.fromEntries(Object.entries(place).filter(([, v]) => v)));
    older.disabled = true;

    try {
      if (!cursor) filters = readFilters();
      for (let found = 0, requests = 0; found < page && requests < maxRequests; requests++) {
        const r = await search(filters, cursor, signal, session), matches = r.matches ?? [];
        if (signal.aborted) return;

        if (!cursor) show(rows);
        rows.append(...matches.flatMap(row));
        found += matches.length;
        next = cursor = r.next;

        older.hidden = !next;
        sheet.hidden = rows.childElementCount === 0;
        show(told, summary(r, sheet.hidden), hints(place, r));
        if (!next) break;
      }

      const hint = sheet.hidden && filters.user && await userHint(filters.user, signal);
      if (signal.aborted) return;
      if (hint) told.append(h('p', {class: 'hint'}, hint));
    } catch (e) {
      if (e.name === 'AbortError') return;
      older.hidden = sheet.hidden = true;
      show(told, notice('bad', e.message));
    }
    older.disabled = false;
  };

  const form = h('form', {class: 'row filters', role: 'search', onsubmit: e => { e.preventDefault(); look(); }, oninput: () => { clearTimeout(typing); typing = setTimeout(() => look(), 250); }},
    user, subject, method, decision, time, scope, key);
  show(main, pageHeader(title, 'Client requests to all members, newest first. Deletions by a lease cannot be found by key.'), form, told, sheet, older);
  show(told, h('p', {class: 'empty', role: 'status'}, 'Loading.'));
  look();
  return () => { asking.abort(); clearTimeout(typing); };
}
