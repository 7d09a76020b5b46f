// The steps that add a client, and that accompany its deletion. The rules are those of conclave user add and user delete:
// nobody gets more than the form says, and nothing is added to the access of somebody who has some.
// web/testdata/clientplan.json tests both.
import {tokenID} from './jointoken.js';
import {spell} from './keyname.js';
import {showSpaces} from './names.js';
import {rangeOf, spanOf, words} from './ranges.js';
import {usable, valid} from './renewal.js';
import {step} from './steps.js';

// subjectOf returns the name in a user's certificates. It differs with --client-cert-user uri.
export function subjectOf(user) {
  const escaped = /^conclave:\/\/[^/]*\/user\/(.+)/.exec(user)?.[1];
  try {
    return escaped ? decodeURIComponent(escaped) : user;
  } catch {
    return user;
  }
}

const kindOf = p => (p.read ? 'read' : '') + (p.write ? 'write' : '');

// merged returns one permission for each prefix, in the order of the command.
function merged(prefixes) {
  const kinds = new Map();
  for (const kind of ['readwrite', 'read', 'write']) {
    for (const {prefix} of prefixes.filter(p => p.kind === kind)) {
      const earlier = kinds.get(prefix) ?? kind;
      kinds.set(prefix, earlier === kind ? kind : 'readwrite');
    }
  }
  return [...kinds].map(([prefix, kind]) => ({kind, prefix, range: rangeOf('below', prefix)}));
}

function prefixRefusal({prefix}) {
  if (/\/,|,\//.test(prefix)) {
    return `${spell(prefix)} would be a single prefix, because commas do not separate prefixes. Add a prefix for each.`;
  }

  const meant = prefix.replace(/[/* ]*$/, '/');
  return !prefix.endsWith('/') && `${spell(prefix)} does not end with /. For the keys under ${spell(meant)}, enter exactly that.`;
}

// nestingRefusal refuses a prefix that reads as a restriction: the prefixes around it already allow the same, and more.
function nestingRefusal(inner, permissions) {
  if (inner.kind === 'readwrite') return null;

  const around = permissions.filter(outer => outer !== inner && inner.prefix.startsWith(outer.prefix));
  const allowsSame = around.some(outer => outer.kind === inner.kind || outer.kind === 'readwrite');
  const allowsMore = around.findLast(outer => outer.kind !== inner.kind);
  if (!allowsSame || !allowsMore) return null;

  return `${spell(inner.prefix)} cannot restrict ${spell(allowsMore.prefix)}, because permissions only add access. ` +
    `Instead of ${spell(allowsMore.prefix)}, enter the prefixes under it that need that access.`;
}

const sameKeys = (p, range) => p.key === range.key && p.range_end === range.range_end;

const addRole = name => step('add role ' + showSpaces(name), 'role_add', {name});

// grantRole returns the step that grants a user a role.
export const grantRole = (user, role) => step(`grant role ${showSpaces(role)} to ${showSpaces(user)}`, 'user_grant_role', {user, role});

function roleSteps(role, name, permissions, rights) {
  const has = ({kind, range}) => role?.permissions?.some(p => sameKeys(p, range) && kindOf(p) === kind);
  const grant = ({kind, range}) => {
    const perm = {permType: kind.toUpperCase(), ...range};
    return step(`grant ${kind} on ${words(spanOf(range))}`, 'role_grant_permission', {name, perm});
  };
  const grantRight = right => step('grant the right ' + right, 'grant_right', {role: name, right});

  return [
    !role && addRole(name),
    ...permissions.filter(p => !has(p)).map(grant),
    ...rights.filter(right => !role?.rights?.includes(right)).map(grantRight),
  ].filter(Boolean);
}

function hasMore(role, permissions, rights) {
  const isOtherPermission = p => !permissions.some(({range}) => sameKeys(p, range));
  const isOtherRight = right => !rights.includes(right);
  return Boolean(role?.permissions?.some(isOtherPermission) || role?.rights?.some(isOtherRight));
}

// hasCredential tells whether a valid certificate, an unused join token or a login rule bears a name.
function hasCredential({certificates, tokens, rules}, name) {
  const subject = subjectOf(name);
  return certificates.some(c => c.profile === 'client' && subjectOf(c.subject) === subject && valid(c)) ||
    tokens.some(t => subjectOf(t.user ?? '') === subject && usable(t)) ||
    rules.some(({rule}) => rule.user === name);
}

// certificateRefusal says why no certificate can have a name.
function certificateRefusal(name) {
  if (/[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/u.test(name)) return 'A name in a certificate cannot have control and invisible characters.';
  if (name.trim() !== name) return `${showSpaces(name)} begins or ends with a space. Leave out the space around the name.`;
  return [...name].length > 64 && 'A certificate holds at most 64 characters of a name.';
}

// uriRefusal refuses a plain name if the caller's own shows that certificates log in by their URI.
function uriRefusal(name, caller) {
  if (subjectOf(caller) === caller || subjectOf(name) !== name) return null;
  return 'Users of this cluster are named by URI. Enter ' + caller.slice(0, caller.indexOf('/user/')) + '/user/' + name + '.';
}

// unenforcedRefusal refuses limited access while nothing enforces the limits.
function unenforcedRefusal({enabled, users}, roles) {
  const limited = roles.length > 0 && !roles.includes('root');
  if (!limited || enabled) return null;

  const addRoot = users.some(u => u.name === 'root') ? '' : '`conclave user add root --role root --no-password` and ';
  return `Authentication is disabled, so the certificate would allow everything. Enable it first, with ${addRoot}\`conclave auth enable\`.`;
}

// planClient returns {steps}, or {refusal} with a sentence. cluster has the users, roles, certificates, tokens and
// rules, the caller's name, and whether authentication is enabled.
// Each of prefixes is {kind, prefix}, with the prefix as a raw text.
export function planClient(cluster, {name, prefixes, roles: chosen}) {
  const roleNamed = role => cluster.roles.find(r => r.name === role);
  const user = cluster.users.find(u => u.name === name);
  const held = user?.roles ?? [];

  const ownName = 'user:' + name;
  const permissions = merged(prefixes);
  const rights = subjectOf(name) === name ? ['renew'] : []; // it does not work for a URI
  const ownRoles = permissions.length > 0 ? [ownName] : [];
  const roles = [...new Set([...ownRoles, ...chosen])];

  const ownSteps = permissions.length > 0 ? roleSteps(roleNamed(ownName), ownName, permissions, rights) : [];
  const addsRoot = roles.includes('root') && !held.includes('root') && !roleNamed('root');
  const steps = [
    addsRoot && addRole('root'),
    ...ownSteps,
    !user && step('add user ' + name, 'user_add', {name, options: {no_password: true}}),
    ...roles.filter(role => !held.includes(role)).map(role => grantRole(name, role)),
  ].filter(Boolean);

  const missing = chosen.find(role => role !== 'root' && !ownRoles.includes(role) && !roleNamed(role));
  const shared = cluster.users.some(u => u.name !== name && u.roles?.includes(ownName));
  const ownHasMore = permissions.length > 0 && hasMore(roleNamed(ownName), permissions, rights);
  const equal = steps.length === 0 && held.every(role => roles.includes(role)) && !ownHasMore;
  const exists = state => `User ${name} already exists, and ${state}. Choose another name, or change that user under Users and roles.`;

  const refusal = [
    certificateRefusal(subjectOf(name)),
    ...permissions.map(prefixRefusal),
    ...permissions.map(inner => nestingRefusal(inner, permissions)),
    uriRefusal(name, cluster.caller),
    missing && `Role ${showSpaces(missing)} does not exist.`,
    user?.password && exists('has a password'),
    shared && ownSteps.length > 0 &&
      `Role ${ownName} has other permissions, and changing it would affect other users. Choose another name.`,
    !equal && held.length > 0 && exists('has other access'),
    !equal && user && hasCredential(cluster, name) && exists('has credentials that would gain this access'),
    ownHasMore &&
      `Role ${ownName} already exists, and allows more than this. Choose another name, or delete the role under Users and roles.`,
    unenforcedRefusal(cluster, roles),
  ].find(Boolean);
  return refusal ? {refusal} : {steps};
}

// planRevocations returns the steps that accompany the deletion of a user, given the cluster's join tokens.
export function planRevocations(tokens, user) {
  const subject = subjectOf(user);
  const holder = [user, subject].find(name => !certificateRefusal(name));
  const created = tokens.filter(t => usable(t) && t.by === user && subjectOf(t.user ?? '') !== subject);
  return [
    holder && step('revoke the certificates and join tokens of ' + holder, 'revoke', {user: holder}),
    ...created.map(t => step('revoke join token ' + tokenID(t), 'revoke_join_token', {id: t.id})),
  ].filter(Boolean);
}
