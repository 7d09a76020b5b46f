// The audit log of the member that serves this page: who asked for what, and how that was decided.
import {elsewhere} from './alive.js';
import {call} from './api.js';
import {now} from './clock.js';
import {rangeOf, scopes, spanOf, words} from './ranges.js';
import {unspell} from './keyname.js';
import {badge, emptyState, h, multiline, notice, pageHeader, show, visible, when} from './ui.js';

export const id = 'audit', title = 'Audit log';
export const may = session => !session.auth || session.root;

const page = 100, head = ['Time', 'User', 'Operation', 'Target', 'Result'];
// What people look for, by a part of the method's name.
const methods = {'': 'all operations', 'KV/': 'keys', 'KV/Put': 'puts', 'KV/DeleteRange': 'deletions', 'Auth/Authenticate': 'password logins', 'conclave-join/': 'OIDC logins and join tokens', 'LoginRule': 'login rules', 'Auth/': 'users and roles', 'Lease/': 'leases', 'PKI/': 'certificates', 'Cluster/': 'members', 'Maintenance/': 'maintenance'};
const times = {'': 'at any time', 3600: 'in the last hour', 86400: 'in the last day', 604800: 'in the last week'};
const decisions = {'': 'any result', allowed: 'allowed', denied: 'denied', failed: 'failed'};

// Fields that every record has, or that are shown separately.
const known = new Set(['seq', 'time', 'member', 'user', 'proof', 'auth', 'remote', 'via', 'rpc', 'key', 'range_end', 'ops', 'more_ops', 'decision', 'code', 'error', 'latency_ms', 'prev', 'hash', 'event',
  'certificate_cn', 'certificate_uri', 'certificate_serial', 'revision', 'claims', 'verified']);

function about(r) {
  const ops = (r.ops ?? []).filter(o => o.op !== 'compare'), facts = Object.entries(r).filter(([name]) => !known.has(name)).map(([name, value]) => name + ' ' + value);
  return [r.key !== undefined && h('span', {class: 'key'}, words(spanOf(r), '')),
    ops.slice(0, 3).map(o => h('div', {class: 'key'}, o.op + ' ' + words(spanOf(o), ''))), ops.length > 3 && h('div', null, 'and ' + (ops.length - 3 + (r.more_ops ?? 0)) + ' more'),
    facts.length > 0 && h('div', {class: 'hint'}, facts.join(', ')), claims(r)];
}

// claims lists those of an OIDC token or a login rule. Anybody can write the claims of a token that is not verified.
function claims({claims: list, verified}) {
  return list?.length > 0 && [verified === false && badge('warn', 'Unverified claims'), h('ul', {class: 'plain hint claims'}, list.map(claim => h('li', null, h('code', null, claim))))];
}

function row(line) {
  let r;
  try { r = JSON.parse(line); } catch { return h('tr', null, h('td', {colspan: 5}, h('code', null, line))); }
  const cells = r.event ? [h('i', null, 'audit log'), r.event, about(r), ''] : [
    [h('b', null, r.user || 'anonymous'), h('div', {class: 'hint'}, [r.proof !== 'none' && r.proof, r.remote].filter(Boolean).join(', '))],
    'verified' in r ? 'OIDC login' : (r.rpc ?? '').replace(/^\/.*\.(?=\w+\/)/, ''), about(r),
    r.decision === 'allowed' ? badge('good', 'Allowed') : [r.decision === 'denied' ? badge('bad', 'Denied') : badge('warn', 'Failed'), h('div', {class: 'hint'}, r.error ?? r.code)]];
  const full = h('tr', {hidden: true}, h('td', {colspan: 5}, h('pre', null, multiline(JSON.stringify(r, null, 2).split('\n').map(visible).join('\n')))));
  const more = h('button', {type: 'button', class: 'quiet small', 'aria-expanded': 'false', 'aria-label': 'Show full record ' + r.seq, onclick: () => {
    full.hidden = !full.hidden;
    more.setAttribute('aria-expanded', String(!full.hidden));
  }}, when(Date.parse(r.time) / 1000));
  return [h('tr', null, h('td', null, more), cells.map((c, i) => h('td', {'data-head': head[i + 1]}, c))), full];
}

export function open(main, params, session) {
  const at = Object.fromEntries(params);
  const choice = (name, label, options) => h('select', {'aria-label': label}, Object.entries(options).map(([v, t]) => h('option', {value: v, selected: v === (at[name] ?? '')}, t)));
  const user = h('input', {type: 'search', value: at.user ?? '', placeholder: 'Any user', 'aria-label': 'User', autocomplete: 'off', spellcheck: 'false'});
  const method = choice('method', 'Operation', methods), decision = choice('decision', 'Result', decisions), time = choice('time', 'Time', times);
  const scope = choice('scope', 'Range', {'': scopes.below, key: scopes.key}), key = h('input', {type: 'search', class: 'key', value: at.key ?? '', placeholder: 'Any key', 'aria-label': 'Key', autocomplete: 'off', spellcheck: 'false'});
  const rows = h('tbody'), told = h('div', {'aria-live': 'polite'}), older = h('button', {type: 'button', hidden: true, onclick: () => look(next)}, 'Search older records');
  const sheet = h('div', {class: 'scroll stacked', tabindex: 0, role: 'region', 'aria-label': 'Records', hidden: true},
    h('table', null, h('thead', null, h('tr', null, head.map(t => h('th', {scope: 'col'}, t)))), rows));
  let next = 0, asking = new AbortController(), typing;

  const look = async before => {
    asking.abort();
    const mine = asking = new AbortController();
    const place = {user: user.value, method: method.value, decision: decision.value, time: time.value, key: key.value, scope: scope.value};
    session.mark(Object.fromEntries(Object.entries(place).filter(([, v]) => v)));
    older.disabled = true;
    try {
      const r = await call('conclave/audit/records', {user: user.value, method: method.value, decision: decision.value, limit: page, before: before || undefined,
        since: time.value ? String(Math.floor(now() / 1000) - Number(time.value)) : undefined, ...(key.value && rangeOf(scope.value || 'below', unspell(key.value)))}, {signal: mine.signal});
      if (!before) show(rows);
      rows.append(...(r.records ?? []).map(row).flat());
      next = Number(r.next ?? 0);
      older.hidden = !next;
      sheet.hidden = rows.childElementCount === 0;
      show(told, sheet.hidden && emptyState('search', next ? 'No matches among the newest records.' : 'No matching records.'));
    } catch (e) {
      if (e.name === 'AbortError') return;
      older.hidden = sheet.hidden = true;
      if (e.code === 9) form.remove(); // there is nothing to search
      show(told, e.code === 9 ?
        emptyState('list', 'This member has no readable audit log. To enable one, restart it with ', h('code', null, '--audit-log FILE'), '.') :
        notice('bad', e.message));
    }
    older.disabled = false;
  };

  const form = h('form', {class: 'row filters', role: 'search', onsubmit: e => { e.preventDefault(); look(0); }, oninput: () => { clearTimeout(typing); typing = setTimeout(() => look(0), 250); }},
    user, method, decision, time, scope, key);
  const where = h('span', null, 'Client requests to this member, newest first. Each member has its own log.');
  session.known.then(() => {
    const others = elsewhere(session);
    show(where, 'Client requests to ', h('b', null, session.member || 'this member'), ', newest first.',
      others.length > 0 && [' Other members have their own logs: ', others, '.']);
  });
  show(main, pageHeader(title, where), form, told, sheet, older);
  show(told, h('p', {class: 'empty', role: 'status'}, 'Loading.'));
  look(0);
  return () => { asking.abort(); clearTimeout(typing); };
}
