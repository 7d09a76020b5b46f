// Changes of users and roles. Each resolves to what actionsOf in changedialog.js expects.
import {call} from './api.js';
import {change} from './changedialog.js';
import {grantRole, planRevocations, subjectOf} from './clientplan.js';
import {unspell} from './keyname.js';
import {showSpaces} from './names.js';
import {rangeOf, scopes, shell, spanOf, wildcardWarning, words} from './ranges.js';
import {step} from './steps.js';
import {h, quote, show} from './ui.js';

const verbatim = {type: 'text', autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false'};

const field = (label, input) => h('label', {class: 'field'}, h('span', null, label), input);
const select = choices => h('select', null, Object.entries(choices).map(([value, text]) => h('option', {value}, text)));
const roleHeading = role => h('p', null, 'Role ', h('b', null, showSpaces(role.name)));

export async function addUser() {
  const name = h('input', {...verbatim, required: true});
  const password = h('input', {type: 'password', autocomplete: 'new-password'});
  const fields = [
    field('Name', name),
    field('Password', password),
    h('p', {class: 'hint'}, 'Without a password, the user authenticates with a client certificate for that name.'),
  ];

  const plan = () => {
    const request = {name: name.value, options: {no_password: password.value === ''}};
    const line = 'conclave user add ' + quote(name.value || 'NAME') + (password.value ? '' : ' --no-password');
    if (name.value === '') return {line};
    return {line, steps: [step('add the user', 'user_add', request, {password: password.value})]};
  };
  const made = await change({title: 'Add a user', fields, plan});
  return made && `Added user ${showSpaces(name.value)}. It has no access until you grant it a role.`;
}

export async function addRole() {
  const name = h('input', {...verbatim, required: true});
  const plan = () => {
    const line = 'conclave role add ' + quote(name.value || 'NAME');
    if (name.value === '') return {line};
    return {line, steps: [step('add the role', 'role_add', {name: name.value})]};
  };
  const made = await change({title: 'Add a role', fields: field('Name', name), plan});
  return made && `Added role ${showSpaces(name.value)}.`;
}

export async function changePassword(user) {
  const password = h('input', {type: 'password', required: true, autocomplete: 'new-password'});
  const fields = [
    h('p', null, 'User ', h('b', null, showSpaces(user)), '. Existing tokens of this user are invalidated.'),
    field('New password', password),
  ];

  const plan = () => {
    const line = 'conclave user passwd ' + quote(user);
    if (password.value === '') return {line};
    return {line, steps: [step('change the password', 'user_change_password', {name: user}, {password: password.value})]};
  };
  const made = await change({title: 'Change password', fields, plan});
  return made && `Changed the password of ${showSpaces(user)}.`;
}

// planRoles returns the plan that leads from the roles that a user has to the chosen ones. The role root is revoked last,
// because its holder may be the caller, who needs it for the other steps.
function planRoles(user, held, chosen) {
  const granted = chosen.filter(role => !held.includes(role));
  const revoked = held.filter(role => !chosen.includes(role));
  revoked.sort((a, b) => Number(a === 'root') - Number(b === 'root'));
  if (granted.length + revoked.length === 0) return {line: 'conclave user get ' + quote(user)};

  const revokeRole = role => step(`revoke role ${showSpaces(role)} from ${showSpaces(user)}`, 'user_revoke_role', {name: user, role});
  const commandOf = verb => role => `conclave user ${verb} ${quote(user)} ${quote(role)}`;
  return {
    steps: [...granted.map(role => grantRole(user, role)), ...revoked.map(revokeRole)],
    line: [...granted.map(commandOf('grant-role')), ...revoked.map(commandOf('revoke-role'))],
  };
}

// giveRoles changes which roles a user has.
export async function giveRoles(userName) {
  const {users = [], roles = []} = await call('conclave/access/list', {}, {signal: AbortSignal.timeout(10000)});
  const user = users.find(u => u.name === userName) ?? {name: userName};
  const names = new Set([...roles.map(r => r.name), 'root']); // root can be granted without a role object
  const boxes = [...names].map(name => h('input', {type: 'checkbox', value: name, checked: user.roles?.includes(name)}));
  const fields = h('fieldset', null,
    h('legend', null, 'Roles of ' + showSpaces(user.name)),
    boxes.map(box => h('label', {class: 'choice'}, box, ' ', showSpaces(box.value))));

  const read = signal => call('auth/user/get', {name: user.name}, {signal});
  const plan = ({roles: held = []}) => planRoles(user.name, held, boxes.filter(box => box.checked).map(box => box.value));
  const made = await change({title: 'Update roles', fields, read, plan});
  return made && [`Changed the roles of ${showSpaces(user.name)}.`, made.followUp];
}

// allow gives a role a permission.
export async function allow(role) {
  const kinds = {read: 'read', write: 'write', readwrite: 'read and write'};
  const kind = select(kinds);
  const scope = select(scopes);
  const key = h('input', {...verbatim, class: 'key', placeholder: '/config/'});
  const fields = [roleHeading(role), field('Access', kind), field('Scope', scope), field('Key', key)];
  const range = () => rangeOf(scope.value, unspell(key.value));

  const plan = () => {
    key.disabled = scope.value === 'all';
    if (!key.disabled && key.value === '') return {}; // an empty prefix would cover all keys

    const perm = {permType: kind.value.toUpperCase(), ...range()};
    return {
      steps: [step('add the permission', 'role_grant_permission', {name: role.name, perm})],
      notes: () => !key.disabled && wildcardWarning(unspell(key.value)),
      line: `conclave role grant-permission ${quote(role.name)} ${kind.value} ${shell(spanOf(perm))}`,
    };
  };
  const made = await change({title: 'Add a permission', fields, plan});
  return made && `Users with role ${showSpaces(role.name)} can now ${kinds[kind.value]} ${words(spanOf(range()))}.`;
}

// forbid takes a permission from a role.
export async function forbid(role, permission, session) {
  const span = spanOf(permission);
  const request = {role: role.name, key: permission.key, range_end: permission.range_end};
  const plan = () => ({
    steps: [step('remove the permission', 'role_revoke_permission', request)],
    line: `conclave role revoke-permission ${quote(role.name)} ${shell(span)}`,
  });
  const made = await change({title: 'Remove permission', dangerIn: session, plan});
  return made && `Removed the permission on ${words(span)} from role ${showSpaces(role.name)}.`;
}

const namesOnly = 'It shows the names of keys and users, but no values.';

// The rights of a role. Those to issue certificates take a pattern and a limit.
const rights = {
  'renew': {about: 'Renew the user’s own certificate.'},
  'backup': {about: 'Save snapshots, which contain all keys and all password hashes.'},
  'operate': {about: 'Diagnose the cluster, defragment, move the leader, disarm NOSPACE and take backups. ' + namesOnly},
  'audit': {about: 'Read users, roles, limits, certificates, join tokens, login rules and the audit log. ' + namesOnly},
  'issue client': {about: 'Issue certificates for matching users who have no more access than the requester.', example: 'app-*'},
  'issue server': {about: 'Issue certificates for matching hosts, except those of members.', example: '*.example.com'},
};

export async function grantRight(role) {
  const kind = h('select', null, Object.keys(rights).map(name => h('option', null, name)));
  const hint = h('p', {class: 'hint'});
  const pattern = h('input', verbatim);
  const limit = h('input', {type: 'number', min: 1, value: '20'});
  const issueFields = h('div', null, field('Name pattern', pattern), field('Maximum valid certificates per user', limit));
  let right;

  const plan = () => {
    const {about, example = ''} = rights[kind.value];
    show(hint, about);
    issueFields.hidden = !example;
    limit.disabled = !example;
    pattern.placeholder = example;

    const names = pattern.value.trim();
    right = example ? `${kind.value} ${names || 'PATTERN'} max ${Number(limit.value)}` : kind.value;
    const line = `conclave role grant-right ${quote(role.name)} ${quote(right)}`;
    if (example && (names === '' || limit.value === '')) return {line};
    return {line, steps: [step('add the right', 'grant_right', {role: role.name, right})]};
  };
  const made = await change({title: 'Add a right', fields: [roleHeading(role), field('Right', kind), hint, issueFields], plan});
  return made && `Role ${showSpaces(role.name)} has the right ${right}.`;
}

export async function revokeRight(role, right, session) {
  const plan = () => ({
    steps: [step('remove the right', 'revoke_right', {role: role.name, right})],
    line: `conclave role revoke-right ${quote(role.name)} ${quote(right)}`,
  });
  const made = await change({title: 'Remove right', dangerIn: session, plan});
  return made && [`Removed the right ${right} from role ${showSpaces(role.name)}.`, made.followUp];
}

// readTokens resolves to the join tokens, or to null if no credentials can be revoked from here.
async function readTokens(signal) {
  try {
    const {tokens = []} = await call('conclave/join-tokens/list', {}, {signal});
    return tokens;
  } catch (error) {
    const noCA = error.status === 404 || error.status === 501;
    if (noCA || error.message.includes('only over TLS')) return null;
    throw error;
  }
}

export async function removeUser({name}, session) {
  // Revoking these credentials could leave nobody to administer the cluster.
  const isSpared = ['root', subjectOf(session.user)].includes(subjectOf(name));
  const deletion = step('delete user ' + showSpaces(name), 'user_delete', {name});

  const read = signal => isSpared ? null : readTokens(signal);
  const plan = tokens => ({
    steps: tokens ? [deletion, ...planRevocations(tokens, name)] : [deletion],
    line: 'conclave user delete ' + quote(name),
  });
  const made = await change({title: 'Delete user ' + showSpaces(name), dangerIn: session, read, plan});
  return made && [`Deleted user ${showSpaces(name)}.`, made.followUp];
}

export async function removeRole({name}, session) {
  const plan = () => ({
    steps: [step('delete the role', 'role_delete', {role: name})],
    line: 'conclave role delete ' + quote(name),
  });
  const made = await change({title: 'Delete role ' + showSpaces(name), dangerIn: session, plan});
  return made && [`Deleted role ${showSpaces(name)}.`, made.followUp];
}
