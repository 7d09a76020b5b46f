// The audit logs of all members: who requested what, and how that was decided. `conclave audit search` uses the same search.
import {call} from './api.js';
import {describe} from './auditwords.js';
import {now} from './clock.js';
import {icon} from './icons.js';
import {rangeOf, scopes, spanOf, words} from './ranges.js';
import {unspell} from './keyname.js';
import {badge, emptyState, h, multiline, notice, pageHeader, show, unbroken, visible, when} from './ui.js';

export const id = 'audit', title = 'Audit log';
export const needs = 'readAccess';

const page = 100, head = ['Time', 'Event', 'Client', 'Member'];
// maxRequests bounds the pages that one search reads before the user has to continue it.
const maxRequests = 25;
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

function row(match, members) {
  const {record: line, member, time} = match;
  let r;
  try { r = parse(line); } catch { return h('tr', null, h('td', {colspan: head.length}, h('code', null, line))); }
  const cells = [eventOf(r, match, members), r.remote && unbroken(r.remote.replace(/:\d+$/, '')), member];
  const full = h('tr', {hidden: true}, h('td', {colspan: head.length}, h('pre', null, multiline(JSON.stringify(r, null, 2).split('\n').map(visible).join('\n')))));
  const more = h('button', {type: 'button', class: 'quiet small', 'aria-expanded': 'false', 'aria-label': 'Show full record ' + r.seq + ' of ' + member, title: 'Show the full record', onclick: () => {
    full.hidden = !full.hidden;
    more.setAttribute('aria-expanded', String(!full.hidden));
  }}, icon('chevron'), when(Date.parse(time ?? r.time) / 1000));
  return [h('tr', null, h('td', null, more), cells.map((c, i) => h('td', {'data-head': head[i + 1]}, c))), full];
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
    gaps.length > 0 && notice('warn', h('span', null, h('b', null, heading), gaps.map(gap => [h('br'), unbroken(gap.message)]))),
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
  const sheet = h('div', {class: 'scroll stacked records', tabindex: 0, role: 'region', 'aria-label': 'Records', hidden: true},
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
        const r = await call('conclave/audit/search', {...filters, cursor}, {signal}), matches = r.matches ?? [];
        await session.known; // the names of members
        if (signal.aborted) return;

        if (!cursor) show(rows);
        rows.append(...matches.flatMap(match => row(match, session.members)));
        found += matches.length;
        next = cursor = r.next;

        older.hidden = !next;
        sheet.hidden = rows.childElementCount === 0;
        show(told, summary(r, sheet.hidden), hints(place));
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
    user, subject, method, decision, time, h('div', {class: 'row key-filter'}, scope, key));
  show(main, pageHeader(title, ['Who did what, newest first. Allowed reads are logged only with ', h('code', null, '--audit-level all'), '.']), form, told, sheet, older);
  show(told, h('p', {class: 'empty', role: 'status'}, 'Loading.'));
  look();
  return () => { asking.abort(); clearTimeout(typing); };
}
