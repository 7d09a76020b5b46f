// Users and roles: who may do what, and why.
import {addRole, addUser, allow, changePassword, forbid, giveRoles, grantRight, removeRole, removeUser, revokeRight, typedRange} from './accesschange.js';
import {call} from './api.js';
import {icon} from './icons.js';
import {explain, scopes, shell, spanOf, words} from './ranges.js';
import {may} from './rights.js';
import {badge, command, focusMessage, h, notice, pageHeader, quote, sectionHeader, show, showResult, table, visible} from './ui.js';

export const id = 'access', title = 'Users and roles';
export const needs = 'readAccess';

const most = 25; // rows before "Show all"

export function open(main, params, session) {
  const told = h('div', {'aria-live': 'polite'}), content = h('div', {class: 'stacked'}, h('p', {class: 'empty', role: 'status'}, 'Loading.'));
  const at = Object.fromEntries(params);
  const mark = more => { Object.assign(at, more); for (const k in at) if (!at[k]) delete at[k]; session.mark(at); };
  const ended = new AbortController();
  const editable = may(session, 'changeAccess');
  let access = {users: [], roles: []};

  const load = async () => {
    const r = await call('conclave/access/list', {}, {signal: ended.signal});
    await session.known; // the flags of commands
    access = {users: r.users ?? [], roles: r.roles ?? [], enabled: r.enabled};
    draw();
  };
  // act does something and shows what became of it. A change returns a message, or a message and what is left
  // to do, or nothing if it was not made.
  const act = change => async () => {
    try {
      const [text, followUp] = [await change()].flat();
      if (!text) return;
      show(told, notice('good', text), followUp);
      await load().catch(session.failed);
      if (followUp || document.activeElement === document.body) focusMessage(told);
    } catch (e) {
      showResult(told, notice('bad', e.message));
    }
  };

  const draw = () => show(content,
    !access.enabled && [h('p', null, 'Permissions take effect once authentication is enabled. Preview the effect first:'), command('conclave auth enable --dry-run')],
    question(access, at, mark), users(), roles());

  const users = () => section('Users', 'user', access.users, act(addUser), u => u.name + ' ' + (u.roles ?? []).join(' '), ['User', 'Authentication', 'Roles', ''], u => [
    h('b', null, u.name), u.password ? 'password or certificate' : 'certificate',
    (u.roles ?? []).length > 0 ? h('div', {class: 'row'}, u.roles.map(role => badge('neutral name', role))) : h('span', {class: 'empty'}, 'none (no access)'),
    h('div', {class: 'row'}, button('Roles', 'Edit roles of ' + u.name, () => giveRoles(access, u)),
      u.password && button('Password', 'Change password of ' + u.name, () => changePassword(u.name)),
      !(access.enabled && u.name === 'root') && button('Delete', 'Delete user ' + u.name, () => removeUser(u, session), 'bad'))]);

  const roles = () => section('Roles', 'role', access.roles, act(addRole), r => r.name, ['Role', 'Permissions', 'Users', ''], r => [
    h('b', null, r.name),
    r.name === 'root' ? 'full access' : h('ul', {class: 'plain'}, (r.permissions ?? []).map(p => h('li', null,
      (p.read && p.write ? 'read and write ' : p.read ? 'read ' : 'write ') + words(spanOf(p)), ' ',
      button('Remove', 'Remove the permission on ' + words(spanOf(p)) + ' from ' + r.name, () => forbid(r, p, session.cluster)))),
    (r.rights ?? []).map(right => h('li', null, right, ' ',
      button('Remove', 'Remove the right ' + right + ' from ' + r.name, () => revokeRight(r, right, session.cluster)))),
    !r.permissions && !r.rights && h('li', {class: 'empty'}, 'none')),
    access.users.filter(u => (u.roles ?? []).includes(r.name)).length,
    r.name !== 'root' && h('div', {class: 'row'}, button('Add permission', 'Add a permission to ' + r.name, () => allow(r)),
      button('Add right', 'Add a right to ' + r.name, () => grantRight(r)),
      button('Delete', 'Delete role ' + r.name, () => removeRole(r, session.cluster), 'bad'))]);

  const button = (text, label, change, kind = '') => editable &&
    h('button', {type: 'button', class: 'quiet small ' + kind, 'aria-label': label, onclick: act(change)}, text);

  const section = (name, kind, items, add, textOf, head, row) => {
    const rows = h('div');
    let all = false;
    const search = h('input', {type: 'search', value: at[kind] ?? '', 'aria-label': 'Filter ' + name.toLowerCase(), placeholder: 'Filter', oninput: () => { mark({[kind]: search.value}); fill(); }});
    const fill = () => {
      const found = items.filter(i => visible(textOf(i)).toLowerCase().includes(search.value.toLowerCase())), few = all ? found : found.slice(0, most);
      show(rows, table(head, few.map(row), items.length === 0 ? 'None yet.' : 'No matches.'),
        few.length < found.length && h('button', {type: 'button', onclick: () => { all = true; fill(); }}, 'Show all ' + found.length));
    };
    fill();
    return h('section', {'aria-label': name}, sectionHeader([name + ' ', badge('neutral', items.length)], items.length > 0 && search,
      editable && h('button', {type: 'button', class: kind === 'user' ? 'primary' : null, onclick: add}, icon('plus'), 'Add a ' + kind)), rows);
  };

  show(main, pageHeader(title, 'Who can read and write which keys.'), told, content);
  load().catch(e => { if (e.name !== 'AbortError') show(content, notice('bad', e.message), h('button', {type: 'button', onclick: () => open(main, params, session)}, 'Try again')); });
  return () => ended.abort();
}

// question asks whether a user may do something, as auth explain does.
function question(access, at, mark) {
  const user = h('input', {type: 'text', list: 'users', value: at.who ?? '', autocomplete: 'off', spellcheck: 'false', placeholder: 'alice', 'aria-label': 'User'});
  const verb = h('select', {'aria-label': 'Read or write'}, ['read', 'write'].map(v => h('option', {value: v, selected: at.do === v}, v)));
  const scope = h('select', {'aria-label': 'Range'}, Object.entries(scopes).map(([v, t]) => h('option', {value: v, selected: (at.scope ?? 'key') === v}, t)));
  const key = h('input', {type: 'text', class: 'key', value: at.key ?? '', autocomplete: 'off', spellcheck: 'false', placeholder: '/config/x', 'aria-label': 'Key'});
  const answer = h('div', {'aria-live': 'polite'});
  const decide = () => {
    key.hidden = scope.value === 'all';
    mark({who: user.value, do: verb.value === 'read' ? '' : verb.value, scope: scope.value === 'key' ? '' : scope.value, key: key.value});
    if (!user.value || !key.value && !key.hidden) return show(answer);
    const name = access.users.find(u => visible(u.name) === user.value)?.name ?? user.value;
    const span = typedRange(scope.value, key.value), line = command('conclave auth explain ' + (verb.value === 'read' ? 'get ' : 'put ') + shell(span) + ' --user ' + quote(name));
    if (!access.users.some(u => u.name === name)) return show(answer, notice('warn', 'No such user: ' + name + '.'), line);
    const by = explain(access, name, verb.value, span), what = name + (by ? ' can ' : ' cannot ') + verb.value + ' ' + words(span, '');
    show(answer, by ? notice('good', 'Yes. ' + what + ', through role ' + by.join(' and ') + '.') : notice('warn', 'No. ' + what + '.'), line);
  };
  const form = h('form', {class: 'row filters', oninput: decide, onsubmit: e => { e.preventDefault(); decide(); }}, h('span', null, 'Can'), user, verb, scope, key,
    h('datalist', {id: 'users'}, access.users.slice(0, 1000).map(u => h('option', {value: visible(u.name)}))));
  decide();
  return h('section', {class: 'card', 'aria-label': 'Check access'}, h('h2', null, 'Check access'), form, answer);
}
