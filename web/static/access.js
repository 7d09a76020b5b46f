// Users and roles: who may do what, and why.
import {
  addRole, addUser, allow, changePassword, forbid, giveRoles, grantRight, removeRole, removeUser, revokeRight,
} from './accesschange.js';
import {accessCheck} from './accesscheck.js';
import {call} from './api.js';
import {actionsOf} from './changedialog.js';
import {icon} from './icons.js';
import {showSpaces} from './names.js';
import {spanOf, words} from './ranges.js';
import {refresh} from './refresh.js';
import {may} from './rights.js';
import {badge, command, h, pageHeader, patch, sectionHeader, show, table, visible} from './ui.js';

export const id = 'access';
export const title = 'Users and roles';
export const needs = 'readAccess';

const firstRows = 25; // before "Show all"

// listSection returns {element, setItems} for a table with a filter. textOf returns the text of an item that the filter searches.
function listSection({name, head, textOf, cellsOf, addButton, filter, onFilter}) {
  const count = badge('neutral');
  const rows = h('div');
  const search = h('input', {type: 'search', value: filter ?? '', 'aria-label': 'Filter ' + name.toLowerCase(), placeholder: 'Filter'});
  let items = [];
  let showsAll = false;

  function showAll() {
    showsAll = true;
    draw();
  }

  function draw() {
    const found = items.filter(item => visible(textOf(item)).toLowerCase().includes(search.value.toLowerCase()));
    const listed = showsAll ? found : found.slice(0, firstRows);
    search.hidden = items.length === 0;
    patch(count, items.length);
    patch(rows,
      table(head, listed.map(item => ({key: item.name, cells: cellsOf(item)})), items.length === 0 ? 'None yet.' : 'No matches.'),
      listed.length < found.length && h('button', {type: 'button', onclick: showAll}, 'Show all ' + found.length));
  }

  function setItems(list) {
    items = list;
    draw();
  }

  search.addEventListener('input', () => {
    onFilter(search.value);
    draw();
  });
  return {element: h('section', {'aria-label': name}, sectionHeader([name + ' ', count], search, addButton), rows), setItems};
}

function userCells(user, access, {button, session}) {
  const name = showSpaces(user.name);
  const roles = user.roles?.map(role => badge('neutral name', showSpaces(role)));
  const isRequired = access.enabled && user.name === 'root';
  return [
    h('b', null, name),
    user.password ? 'password or certificate' : 'certificate',
    roles ? h('div', {class: 'row'}, roles) : h('span', {class: 'empty'}, 'none (no access)'),
    h('div', {class: 'row'},
      button('Roles', 'Edit roles of ' + name, () => giveRoles(user.name)),
      user.password && button('Password', 'Change password of ' + name, () => changePassword(user.name)),
      !isRequired && button('Delete', 'Delete user ' + name, () => removeUser(user, session), 'bad')),
  ];
}

function roleCells(role, access, {button, session}) {
  const name = showSpaces(role.name);
  const holders = access.users.filter(user => user.roles?.includes(role.name)).length;
  if (role.name === 'root') return [h('b', null, name), 'full access', holders, null];

  const permissionItem = permission => {
    const verbs = [permission.read && 'read', permission.write && 'write'].filter(Boolean).join(' and ');
    const keys = words(spanOf(permission));
    return h('li', null, `${verbs} ${keys} `,
      button('Remove', `Remove the permission on ${keys} from ${name}`, () => forbid(role, permission, session)));
  };
  const rightItem = right => h('li', null, right, ' ',
    button('Remove', `Remove the right ${right} from ${name}`, () => revokeRight(role, right, session)));

  return [
    h('b', null, name),
    h('ul', {class: 'plain'},
      role.permissions?.map(permissionItem),
      role.rights?.map(rightItem),
      !role.permissions && !role.rights && h('li', {class: 'empty'}, 'none')),
    holders,
    h('div', {class: 'row'},
      button('Add permission', 'Add a permission to ' + name, () => allow(role)),
      button('Add right', 'Add a right to ' + name, () => grantRight(role)),
      button('Delete', 'Delete role ' + name, () => removeRole(role, session), 'bad')),
  ];
}

const unenforcedNote = () => [
  h('p', null, 'Permissions take effect once authentication is enabled. Preview the effect first:'),
  command('conclave auth enable --dry-run'),
];

export function open(main, params, session) {
  const ended = new AbortController();
  const told = h('div', {'aria-live': 'polite'});
  const content = h('div', {class: 'stacked'});
  const at = Object.fromEntries(params);
  let access;
  let check;

  function mark(changed) {
    Object.assign(at, changed);
    session.mark(Object.fromEntries(Object.entries(at).filter(([, value]) => value)));
  }

  const editable = may(session, 'changeAccess');
  const act = actionsOf(told, () => Promise.all([page.now(), check.again()]));
  const button = (text, label, action, kind = '') => editable &&
    h('button', {type: 'button', class: 'quiet small ' + kind, 'aria-label': label, onclick: act(action)}, text);
  const addButton = (text, action, kind) => editable &&
    h('button', {type: 'button', class: kind, onclick: act(action)}, icon('plus'), text);

  const users = listSection({
    name: 'Users',
    head: ['User', 'Authentication', 'Roles', ''],
    textOf: user => [user.name, ...user.roles ?? []].map(showSpaces).join(' '),
    cellsOf: user => userCells(user, access, {button, session}),
    addButton: addButton('Add a user', addUser, 'primary'),
    filter: at.user,
    onFilter: user => mark({user}),
  });
  const roles = listSection({
    name: 'Roles',
    head: ['Role', 'Permissions', 'Users', ''],
    textOf: role => showSpaces(role.name),
    cellsOf: role => roleCells(role, access, {button, session}),
    addButton: addButton('Add a role', addRole),
    filter: at.role,
    onFilter: role => mark({role}),
  });

  async function load(signal) {
    const list = await call('conclave/access/list', {}, {signal});
    await session.known; // the flags of commands
    return {users: [], roles: [], ...list};
  }

  function draw(list) {
    access = list;
    check ??= accessCheck(at, mark, ended.signal);
    check.setUsers(access.users);
    users.setItems(access.users);
    roles.setItems(access.roles);
    patch(content, !access.enabled && unenforcedNote(), check.element, users.element, roles.element);
  }

  const page = refresh({signal: ended.signal, load, draw, interval: 5000});
  show(main, pageHeader(title, 'Who can read and write which keys.'), told, page.status, content);
  return () => ended.abort();
}
