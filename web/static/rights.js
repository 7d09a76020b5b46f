// What the user may do, so that the pages offer nothing else. The member decides: this is only for the page.
import {call} from './api.js';
import {fromBase64} from './keyname.js';
import {covers, rawSpan} from './ranges.js';

// Grants are what a user's roles give. all stands for the role root, and for a cluster without authentication.
export const noGrants = {all: false, rights: [], permissions: []};
export const allGrants = {...noGrants, all: true};

// loadGrants returns the grants of a user. The rights come from access/check, because etcd's API does not have them.
export async function loadGrants(user, rights = []) {
  const {roles = []} = await call('auth/user/get', {name: user});
  if (roles.includes('root')) return allGrants;

  const responses = await Promise.all(roles.map(role => call('auth/role/get', {role})));
  return {all: false, rights, permissions: responses.flatMap(r => r.perm ?? [])};
}

const administers = rights => rights.includes('operate') || rights.includes('audit');

// actions says which grants allow each action, besides all.
const actions = {
  // A user who has nothing at all learns on these pages what is missing.
  browseKeys: ({permissions, rights}) => permissions.length > 0 || !administers(rights),
  // Access is users, roles, certificates, join tokens, login rules and the audit log.
  readAccess: ({rights}) => rights.includes('audit'),
  changeAccess: () => false,
  manageCAs: () => false,
  saveSnapshot: ({rights}) => rights.includes('backup'),
};

// may reports whether the user of a session may take an action.
export const may = ({grants}, action) => grants.all || actions[action](grants);

// allowedActions lists the actions that the user of a session may take.
export const allowedActions = session => Object.keys(actions).filter(action => may(session, action));

// rightsOf returns the user's current permissions as {may(kind, key, end), any(kind), readable}: kind is 'READ' or 'WRITE',
// any tells whether there is a key with that permission, and readable lists the ranges {key, end} to read; null stands for all.
export async function rightsOf(session) {
  const grants = session.grants.all ? allGrants : await loadGrants(session.user).catch(() => allGrants);
  if (grants.all) return {may: () => true, any: () => true, readable: null};

  const ranges = grants.permissions.map(p => ({kind: p.permType ?? 'READ', key: fromBase64(p.key), end: fromBase64(p.range_end)}));
  const fits = kind => ranges.filter(p => p.kind === kind || p.kind === 'READWRITE');
  return {
    may: (kind, key, end) => covers(fits(kind).map(p => rawSpan(p.key, p.end)), rawSpan(key, end)),
    any: kind => fits(kind).length > 0,
    readable: fits('READ'),
  };
}
