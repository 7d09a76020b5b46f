// Changes of users and roles: each shows first its effect, and the command that does the same.
import {call} from './api.js';
import {fitsCertificate, step, subjectOf, usable} from './clientplan.js';
import {preview} from './effect.js';
import {unspell} from './keyname.js';
import {rangeOf, scopes, shell, spanOf, wildcardWarning, words} from './ranges.js';
import {command, danger, dialog, h, quote, show} from './ui.js';

// ask shows a form in a dialog. state returns the changes, the command and a warning, and is called again after each input.
function ask(title, fields, state) {
  return dialog(title, close => {
    const about = h('div', {'aria-live': 'polite'}), go = h('button', {type: 'submit', class: 'primary'}, title);
    let previewed, effect;
    const again = async () => {
      const {line, changes, ready, warning} = state(), request = ready && JSON.stringify(changes);
      if (request !== previewed) effect = ready && preview(...changes);
      previewed = request;
      go.disabled = true;
      show(about, warning, effect.element, line && command(line));
      const awaited = effect;
      await awaited.loaded;
      if (awaited === effect) go.disabled = !ready;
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
  () => ({ready: name.value !== '', changes: [{user_add: {name: name.value, options: {no_password: password.value === ''}}}],
    line: 'conclave user add ' + quote(name.value || 'NAME') + (password.value ? '' : ' --no-password')}));
  if (!sure) return '';
  await call('auth/user/add', {name: name.value, password: password.value, options: {no_password: password.value === ''}});
  return 'Added user ' + name.value + '. It has no access until you grant it a role.';
}

export async function addRole() {
  const name = h('input', {type: 'text', required: true, autocomplete: 'off', spellcheck: 'false'});
  const sure = await ask('Add a role', field('Name', name),
    () => ({ready: name.value !== '', changes: [{role_add: {name: name.value}}], line: 'conclave role add ' + quote(name.value || 'NAME')}));
  if (!sure) return '';
  await call('auth/role/add', {name: name.value});
  return 'Added role ' + name.value + '.';
}

export async function changePassword(user) {
  const password = h('input', {type: 'password', required: true, autocomplete: 'new-password'});
  if (!await ask('Change password', [h('p', null, 'User ', h('b', null, user), '. Existing tokens of this user are invalidated.'), field('New password', password)],
    () => ({ready: password.value !== '', changes: [{user_change_password: {name: user}}], line: 'conclave user passwd ' + quote(user)}))) return '';
  await call('auth/user/changepw', {name: user, password: password.value});
  return 'Changed the password of ' + user + '.';
}

// giveRoles changes which roles a user has.
export async function giveRoles(access, user) {
  const had = user.roles ?? [];
  const names = new Set([...access.roles.map(r => r.name), 'root']); // root can be granted without a role object
  const boxes = [...names].map(name => h('input', {type: 'checkbox', value: name, checked: had.includes(name)}));
  const chosen = () => boxes.filter(b => b.checked).map(b => b.value);
  const steps = () => [...chosen().filter(r => !had.includes(r)).map(r => ['grant', r]), ...had.filter(r => !chosen().includes(r)).map(r => ['revoke', r])];
  const request = (verb, role) => verb === 'grant' ? {user: user.name, role} : {name: user.name, role};
  const sure = await ask('Update roles', h('fieldset', null, h('legend', null, 'Roles of ' + user.name),
    boxes.map(b => h('label', {class: 'choice'}, b, ' ', b.value))),
  () => ({ready: steps().length > 0, changes: steps().map(([verb, role]) => ({['user_' + verb + '_role']: request(verb, role)})),
    line: steps().length === 0 ? 'conclave user get ' + quote(user.name) :
      steps().map(([verb, r]) => 'conclave user ' + verb + '-role ' + quote(user.name) + ' ' + quote(r))}));
  if (!sure) return '';
  for (const [verb, role] of steps()) await call('auth/user/' + verb, request(verb, role));
  return 'Changed the roles of ' + user.name + '.';
}

// allow gives a role a permission.
export async function allow(role) {
  const what = h('select', null, [['read', 'read'], ['write', 'write'], ['readwrite', 'read and write']].map(([v, t]) => h('option', {value: v}, t)));
  const scope = h('select', null, Object.entries(scopes).map(([v, t]) => h('option', {value: v}, t)));
  const key = h('input', {type: 'text', class: 'key', autocomplete: 'off', spellcheck: 'false', placeholder: '/config/'});
  const request = () => ({name: role.name, perm: {permType: what.value.toUpperCase(), ...rangeOf(scope.value, unspell(key.value))}});
  const sure = await ask('Add a permission', [h('p', null, 'Role ', h('b', null, role.name)), field('Access', what), field('Scope', scope), field('Key', key)], () => {
    key.disabled = scope.value === 'all';
    if (!key.disabled && key.value === '') return {ready: false}; // an empty prefix would cover all keys
    return {ready: true, changes: [{role_grant_permission: request()}], warning: !key.disabled && wildcardWarning(unspell(key.value)),
      line: 'conclave role grant-permission ' + quote(role.name) + ' ' + what.value + ' ' + shell(spanOf(request().perm))};
  });
  if (!sure) return '';
  await call('auth/role/grant', request());
  return 'Users with role ' + role.name + ' can now ' + what.selectedOptions[0].textContent + ' ' + words(spanOf(request().perm)) + '.';
}

// forbid takes a permission from a role.
export async function forbid(role, p, cluster) {
  const request = {role: role.name, key: p.key, range_end: p.range_end};
  const line = 'conclave role revoke-permission ' + quote(role.name) + ' ' + shell(spanOf(p));
  if (!await danger('Remove permission', cluster, line, preview({role_revoke_permission: request}).element)) return '';
  await call('auth/role/revoke', request);
  return 'Removed the permission on ' + words(spanOf(p)) + ' from role ' + role.name + '.';
}

// The rights of a role. Those to issue certificates take a pattern and a limit.
const rights = {
  'renew': {about: 'Renew the user’s own certificate.'},
  'backup': {about: 'Save snapshots, which contain all keys and all password hashes.'},
  'operate': {about: 'Diagnose the cluster, defragment, move the leader, disarm NOSPACE and take backups. It shows the names of keys and users, but no values.'},
  'audit': {about: 'Read users, roles, limits, certificates, join tokens, login rules and the audit log. It shows the names of keys and users, but no values.'},
  'issue client': {about: 'Issue certificates for matching users who have no more access than the requester.', example: 'app-*'},
  'issue server': {about: 'Issue certificates for matching hosts, except those of members.', example: '*.example.com'},
};

export async function grantRight(role) {
  const kind = h('select', null, Object.keys(rights).map(name => h('option', null, name)));
  const hint = h('p', {class: 'hint'});
  const pattern = h('input', {type: 'text', autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false'});
  const limit = h('input', {type: 'number', min: 1, value: '20'});
  const issueFields = h('div', null, field('Name pattern', pattern), field('Maximum valid certificates per user', limit));
  const request = {role: role.name};

  const state = () => {
    const {about, example = ''} = rights[kind.value];
    show(hint, about);
    issueFields.hidden = !example;
    limit.disabled = !example;
    pattern.placeholder = example;

    const names = pattern.value.trim();
    const complete = names !== '' && limit.value !== '';
    request.right = example ? `${kind.value} ${names || 'PATTERN'} max ${Number(limit.value)}` : kind.value;
    return {
      ready: !example || complete,
      changes: [{grant_right: {...request}}],
      line: 'conclave role grant-right ' + quote(role.name) + ' ' + quote(request.right),
    };
  };

  const fields = [h('p', null, 'Role ', h('b', null, role.name)), field('Right', kind), hint, issueFields];
  if (!await ask('Add a right', fields, state)) return '';
  await call('conclave/access/grant-right', request);
  return 'Role ' + role.name + ' has the right ' + request.right + '.';
}

export async function revokeRight(role, right, cluster) {
  const request = {role: role.name, right};
  const effect = preview({revoke_right: request});
  const line = 'conclave role revoke-right ' + quote(role.name) + ' ' + quote(right);
  if (!await danger('Remove right', cluster, line, effect.element)) return '';

  await effect.loaded;
  await call('conclave/access/revoke-right', request);
  return ['Removed the right ' + right + ' from role ' + role.name + '.', effect.followUp()];
}

// planRevocations returns the steps that accompany the deletion of a user, by the rules of user_delete.go.
async function planRevocations(user, caller) {
  const subject = subjectOf(user);
  if (subject === 'root' || subject === subjectOf(caller)) return [];

  const list = await call('conclave/join-tokens/list', {}, {signal: AbortSignal.timeout(10000)}).catch(e => {
    const noCA = e.status === 404 || e.status === 501;
    if (!noCA && !e.message.includes('only over TLS')) throw e;
  });
  if (!list) return [];

  const holder = [user, subject].find(fitsCertificate);
  const created = (list.tokens ?? []).filter(t => usable(t) && t.by === user && subjectOf(t.user ?? '') !== subject);
  return [
    holder && step('revoke', 'conclave/certificates/revoke', {user: holder}),
    ...created.map(t => step('revoke_join_token', 'conclave/join-tokens/revoke', {id: t.id})),
  ].filter(Boolean);
}

export async function removeUser(user, session) {
  const request = {name: user.name};
  const revocations = await planRevocations(user.name, session.user);
  const effect = preview({user_delete: request}, ...revocations.map(s => s.change));
  if (!await danger('Delete user ' + user.name, session.cluster, 'conclave user delete ' + quote(user.name), effect.element)) return '';

  await effect.loaded;
  await call('auth/user/delete', request);
  try {
    for (const {path, request: body} of revocations) await call(path, body);
  } catch (e) {
    throw new Error(`Deleted user ${user.name}, but did not revoke all of its certificates and join tokens: ${e.message}. Revoke them under Certificates.`);
  }
  return ['Deleted user ' + user.name + '.', effect.followUp()];
}

export async function removeRole(role, cluster) {
  const request = {role: role.name}, effect = preview({role_delete: request});
  if (!await danger('Delete role ' + role.name, cluster, 'conclave role delete ' + quote(role.name), effect.element)) return '';
  await call('auth/role/delete', request);
  return 'Deleted role ' + role.name + '.';
}

// typedRange is the span that a form names.
export const typedRange = (scope, text) => spanOf(rangeOf(scope, unspell(text)));
