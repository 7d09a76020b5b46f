// Changes of users and roles: each shows first who could do less or more, and the command that does the same.
import {call} from './api.js';
import {unspell} from './keyname.js';
import {rulesOfUser} from './loginrules.js';
import {changes, rangeOf, scopes, shell, spanOf, words} from './ranges.js';
import {command, danger, dialog, h, quote, show} from './ui.js';

const shown = 20; // users, and ranges of each, in a preview

const list = texts => texts.slice(0, shown).join('; ') + (texts.length > shown ? '; and ' + (texts.length - shown) + ' more' : '');

// preview says who could do less or more.
function preview(access, next) {
  const all = changes(access, next);
  if (all.length === 0) return h('p', null, 'No user’s access changes.');
  return h('div', {class: 'preview'}, h('p', null, all.length === 1 ? 'This changes access for one user:' : 'This changes access for ' + all.length + ' users:'),
    h('ul', null, all.slice(0, shown).map(c => h('li', null, h('b', null, c.user),
      c.less.length > 0 && [' can no longer ', list(c.less)], c.less.length > 0 && c.more.length > 0 && ', and', c.more.length > 0 && [' can also ', list(c.more)]))),
    all.length > shown && h('p', null, 'And ' + (all.length - shown) + ' more.'));
}

const without = (access, kind, name) => ({...access, [kind]: access[kind].filter(x => x.name !== name)});
const replaced = (access, kind, item) => ({...access, [kind]: access[kind].map(x => x.name === item.name ? item : x)});

// ask shows a form in a dialog. state returns the preview and the command, and is called again after each input.
function ask(title, fields, state) {
  return dialog(title, close => {
    const about = h('div', {'aria-live': 'polite'}), go = h('button', {type: 'submit', class: 'primary'}, title);
    const again = () => {
      const {line, more, ready = true} = state();
      go.disabled = !ready;
      show(about, more, command(line));
    };
    const form = h('form', {class: 'dialog-form', method: 'dialog', oninput: again, onsubmit: e => { e.preventDefault(); close(true); }}, fields, about,
      h('div', {class: 'dialog-actions'}, go, h('button', {type: 'button', onclick: () => close(null)}, 'Cancel')));
    again();
    return form;
  });
}

const field = (label, input) => h('label', {class: 'field'}, h('span', null, label), input);

export async function addUser() {
  const name = h('input', {type: 'text', required: true, autocomplete: 'off', spellcheck: 'false'});
  const password = h('input', {type: 'password', autocomplete: 'new-password'});
  const sure = await ask('Add a user', [field('Name', name), field('Password', password),
    h('p', {class: 'hint'}, 'Without a password, the user authenticates with a client certificate for that name.')],
  () => ({ready: name.value !== '', line: 'conclave user add ' + quote(name.value || 'NAME') + (password.value ? '' : ' --no-password')}));
  if (!sure) return '';
  await call('auth/user/add', {name: name.value, password: password.value, options: {no_password: password.value === ''}});
  return 'Added user ' + name.value + '. It has no access until you grant it a role.';
}

export async function addRole() {
  const name = h('input', {type: 'text', required: true, autocomplete: 'off', spellcheck: 'false'});
  if (!await ask('Add a role', field('Name', name), () => ({ready: name.value !== '', line: 'conclave role add ' + quote(name.value || 'NAME')}))) return '';
  await call('auth/role/add', {name: name.value});
  return 'Added role ' + name.value + '.';
}

export async function changePassword(user) {
  const password = h('input', {type: 'password', required: true, autocomplete: 'new-password'});
  if (!await ask('Change password', [h('p', null, 'User ', h('b', null, user), '. Existing tokens of this user are invalidated.'), field('New password', password)],
    () => ({ready: password.value !== '', line: 'conclave user passwd ' + quote(user)}))) return '';
  await call('auth/user/changepw', {name: user, password: password.value});
  return 'Changed the password of ' + user + '.';
}

// giveRoles changes which roles a user has.
export async function giveRoles(access, user) {
  const had = user.roles ?? [], boxes = access.roles.map(r => h('input', {type: 'checkbox', value: r.name, checked: had.includes(r.name)}));
  const chosen = () => boxes.filter(b => b.checked).map(b => b.value);
  const steps = () => [...chosen().filter(r => !had.includes(r)).map(r => ['grant', r]), ...had.filter(r => !chosen().includes(r)).map(r => ['revoke', r])];
  const sure = await ask('Update roles', h('fieldset', null, h('legend', null, 'Roles of ' + user.name),
    boxes.map(b => h('label', {class: 'choice'}, b, ' ', b.value)), boxes.length === 0 && h('p', {class: 'empty'}, 'There are no roles yet.')),
  () => ({ready: steps().length > 0, more: steps().length > 0 && preview(access, replaced(access, 'users', {...user, roles: chosen()})),
    line: steps().length === 0 ? 'conclave user get ' + quote(user.name) :
      steps().map(([verb, r]) => 'conclave user ' + verb + '-role ' + quote(user.name) + ' ' + quote(r))}));
  if (!sure) return '';
  for (const [verb, role] of steps()) await call('auth/user/' + verb, verb === 'grant' ? {user: user.name, role} : {name: user.name, role});
  return 'Changed the roles of ' + user.name + '.';
}

// allow gives a role a permission.
export async function allow(access, role) {
  const what = h('select', null, [['read', 'read'], ['write', 'write'], ['readwrite', 'read and write']].map(([v, t]) => h('option', {value: v}, t)));
  const scope = h('select', null, Object.entries(scopes).map(([v, t]) => h('option', {value: v}, t)));
  const key = h('input', {type: 'text', class: 'key', autocomplete: 'off', spellcheck: 'false', placeholder: '/config/'});
  const permission = () => ({...rangeOf(scope.value, unspell(key.value)), read: what.value !== 'write', write: what.value !== 'read'});
  const sure = await ask('Add a permission', [h('p', null, 'Role ', h('b', null, role.name)), field('Access', what), field('Scope', scope), field('Key', key)], () => {
    key.disabled = scope.value === 'all';
    const p = permission(), same = (role.permissions ?? []).filter(o => o.key !== p.key || o.range_end !== p.range_end);
    return {ready: key.disabled || key.value !== '', more: (key.disabled || key.value !== '') && preview(access, replaced(access, 'roles', {...role, permissions: [...same, p]})),
      line: 'conclave role grant-permission ' + quote(role.name) + ' ' + what.value + ' ' + shell(spanOf(p))};
  });
  if (!sure) return '';
  const {key: from, range_end} = permission();
  await call('auth/role/grant', {name: role.name, perm: {permType: what.value.toUpperCase(), key: from, range_end}});
  return 'Users with role ' + role.name + ' can now ' + what.selectedOptions[0].textContent + ' ' + words(spanOf({key: from, range_end})) + '.';
}

// forbid takes a permission from a role.
export async function forbid(access, role, p, cluster) {
  const next = replaced(access, 'roles', {...role, permissions: role.permissions.filter(o => o !== p)});
  if (!await danger('Remove permission', cluster, 'conclave role revoke-permission ' + quote(role.name) + ' ' + shell(spanOf(p)), preview(access, next))) return '';
  await call('auth/role/revoke', {role: role.name, key: p.key, range_end: p.range_end});
  return 'Removed the permission on ' + words(spanOf(p)) + ' from role ' + role.name + '.';
}

export async function removeUser(access, user, cluster) {
  const rules = await rulesOfUser(user.name);
  const sure = await danger('Delete user ' + user.name, cluster, 'conclave user delete ' + quote(user.name), preview(access, without(access, 'users', user.name)),
    h('p', null, 'Certificates for this name will no longer authenticate.'),
    rules?.length !== 0 && h('p', null, rules ? 'The login rules of this user are removed too: ' + list(rules) + '.' : 'Any login rules of this user are removed too.'));
  if (!sure) return '';
  await call('auth/user/delete', {name: user.name});
  return 'Deleted user ' + user.name + '.';
}

export async function removeRole(access, role, cluster) {
  if (!await danger('Delete role ' + role.name, cluster, 'conclave role delete ' + quote(role.name), preview(access, without(access, 'roles', role.name)))) return '';
  await call('auth/role/delete', {role: role.name});
  return 'Deleted role ' + role.name + '.';
}

// typedRange is the span that a form names.
export const typedRange = (scope, text) => spanOf(rangeOf(scope, unspell(text)));
