// The steps that add a client. The rules are those of conclave user add, in user_access_plan.go: nobody gets more
// than the form says, and nothing is added to the access of somebody who has some.
import {now} from './clock.js';
import {spell} from './keyname.js';
import {rangeOf} from './ranges.js';

// subjectOf returns the name in a user's certificates. It differs with --client-cert-user uri.
export function subjectOf(user) {
  const escaped = /^conclave:\/\/[^/]*\/user\/(.+)/.exec(user)?.[1];
  try { return escaped ? decodeURIComponent(escaped) : user; } catch { return user; }
}

const kindOf = p => p.read && p.write ? 'readwrite' : p.read ? 'read' : 'write';

// merged returns one permission for each prefix, in the order of the command.
function merged(prefixes) {
  const kinds = new Map();
  for (const kind of ['readwrite', 'read', 'write']) {
    for (const {prefix} of prefixes.filter(p => p.kind === kind)) kinds.set(prefix, (kinds.get(prefix) ?? kind) === kind ? kind : 'readwrite');
  }
  return [...kinds].map(([prefix, kind]) => ({kind, prefix, range: rangeOf('below', prefix)}));
}

function prefixRefusal({prefix}) {
  if (/\/,|,\//.test(prefix)) return `${spell(prefix)} would be a single prefix, because commas do not separate prefixes. Add a prefix for each.`;
  return !prefix.endsWith('/') && `${spell(prefix)} does not end with /. For the keys under ${spell(prefix.replace(/[/*]*$/, '/'))}, enter exactly that.`;
}

// nestingRefusal refuses a prefix that reads as a restriction: the prefixes around it already allow the same, and more.
function nestingRefusal(inner, permissions) {
  if (inner.kind === 'readwrite') return null;

  const around = permissions.filter(outer => outer !== inner && inner.prefix.startsWith(outer.prefix));
  const allowsSame = around.some(outer => outer.kind === inner.kind || outer.kind === 'readwrite');
  const allowsMore = around.find(outer => outer.kind !== inner.kind);
  return allowsSame && allowsMore && `${spell(inner.prefix)} cannot restrict ${spell(allowsMore.prefix)}, because permissions only add access. ` +
    `Instead of ${spell(allowsMore.prefix)}, enter the prefixes under it that need that access.`;
}

const sameKeys = (p, range) => p.key === range.key && p.range_end === range.range_end;

// A step has the change for a preview, and the path at which its request is sent.
export const step = (change, path, request) => ({change: {[change]: request}, path, request});

function roleSteps(role, name, permissions, rights) {
  const has = ({kind, range}) => role?.permissions?.some(p => sameKeys(p, range) && kindOf(p) === kind);
  const grant = ({kind, range}) => step('role_grant_permission', 'auth/role/grant', {name, perm: {permType: kind.toUpperCase(), ...range}});
  return [
    !role && step('role_add', 'auth/role/add', {name}),
    ...permissions.filter(p => !has(p)).map(grant),
    ...rights.filter(right => !role?.rights?.includes(right)).map(right => step('grant_right', 'conclave/access/grant-right', {role: name, right})),
  ].filter(Boolean);
}

const hasMore = (role, permissions, rights) => Boolean(
  role?.permissions?.some(p => !permissions.some(({range}) => sameKeys(p, range))) || role?.rights?.some(right => !rights.includes(right)));

const unexpired = item => Number(item.not_after) > now() / 1000;
export const usable = token => unexpired(token) && !Number(token.used) && !Number(token.revoked);

// hasCredential tells whether a valid certificate, an unused join token or a login rule bears a name.
function hasCredential({certificates, tokens, rules}, name) {
  const subject = subjectOf(name);
  const accepted = c => !Number(c.revoked) && !c.nameless && !c.rejected;
  return certificates.some(c => c.profile === 'client' && subjectOf(c.subject) === subject && unexpired(c) && accepted(c)) ||
    tokens.some(t => subjectOf(t.user ?? '') === subject && usable(t)) ||
    rules.some(({rule}) => rule.user === name);
}

export const fitsCertificate = name => [...name].length <= 64 && !/[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/u.test(name) && name.trim() === name;

function nameRefusal(name, caller) {
  const subject = subjectOf(name);
  if (!fitsCertificate(subject)) return 'A certificate holds a name of at most 64 visible characters.';
  if (subjectOf(caller) === caller || subject !== name) return null;
  return 'Users of this cluster are named by URI. Enter ' + caller.slice(0, caller.indexOf('/user/')) + '/user/' + name + '.';
}

// unenforcedRefusal refuses limited access while nothing enforces the limits.
function unenforcedRefusal({enabled, users}, roles) {
  const limited = roles.length > 0 && !roles.includes('root');
  if (!limited || enabled) return null;

  const addRoot = users.some(u => u.name === 'root') ? '' : '`conclave user add root --role root --no-password` and ';
  return 'Authentication is disabled, so the certificate would allow everything. Enable it first, with ' + addRoot + '`conclave auth enable`.';
}

// planClient returns {steps}, or {refusal} with a sentence. cluster has the users, roles, certificates, tokens and
// rules, the caller's name, and whether authentication is enabled.
// Each of prefixes is {kind, prefix}, with the prefix as a raw text.
export function planClient(cluster, {name, prefixes, roles: chosen}) {
  const user = cluster.users.find(u => u.name === name), held = user?.roles ?? [];
  const ownName = 'user:' + name, own = cluster.roles.find(r => r.name === ownName);
  const permissions = merged(prefixes), rights = subjectOf(name) === name ? ['renew'] : []; // it does not work for a URI
  const roles = [...new Set([...permissions.length > 0 ? [ownName] : [], ...chosen])];

  const ownSteps = permissions.length > 0 ? roleSteps(own, ownName, permissions, rights) : [];
  const addsRoot = roles.includes('root') && !held.includes('root') && !cluster.roles.some(r => r.name === 'root');
  const steps = [
    addsRoot && step('role_add', 'auth/role/add', {name: 'root'}),
    ...ownSteps,
    !user && step('user_add', 'auth/user/add', {name, options: {no_password: true}}),
    ...roles.filter(role => !held.includes(role)).map(role => step('user_grant_role', 'auth/user/grant', {user: name, role})),
  ].filter(Boolean);

  const shared = cluster.users.some(u => u.name !== name && u.roles?.includes(ownName));
  const ownHasMore = permissions.length > 0 && hasMore(own, permissions, rights);
  const equal = steps.length === 0 && held.every(role => roles.includes(role)) && !ownHasMore;
  const exists = state => `User ${name} already exists, and ${state}. Choose another name, or change that user under Users and roles.`;

  const refusal = [
    unenforcedRefusal(cluster, roles),
    nameRefusal(name, cluster.caller),
    ...permissions.map(prefixRefusal),
    ...permissions.map(inner => nestingRefusal(inner, permissions)),
    user?.password && exists('has a password'),
    shared && ownSteps.length > 0 && `Role ${ownName} has other permissions, and changing it would affect other users. Choose another name.`,
    !equal && held.length > 0 && exists('has other access'),
    !equal && user && hasCredential(cluster, name) && exists('has credentials that would gain this access'),
    ownHasMore && `Role ${ownName} already exists, and allows more than this. Choose another name, or delete the role under Users and roles.`,
  ].find(Boolean);
  return refusal ? {refusal} : {steps};
}
