// The sentences of the audit log: who did what. The fields of a record are described in docs/reference/audit.md.
import {spanOf, words} from './ranges.js';
import {h} from './ui.js';

const byAction = phrases => r => Object.hasOwn(phrases, r.action) && phrases[r.action];

// Up to version 0.6.0, a record does not say whether the request was only a preview.
const previewable = (done, noun) => r => r.dry_run === false ? done : (r.dry_run ? 'preview ' : 'request ') + noun;

// writesOf returns the puts and deletes of a branch of a transaction, or null if the record does not tell which of them ran.
function writesOf(r, branch) {
  const writes = (r.ops ?? []).filter(o => (o.op === 'put' || o.op === 'delete') && o.in.startsWith(branch));
  const truncated = r.more_ops > 0 && r.more_writes !== 0;
  return truncated || writes.some(o => o.in !== branch) ? null : writes;
}

// namedWrites returns the writes that the sentence of a transaction names: those that ran, or else those that it attempted.
export function namedWrites(r) {
  if (r.decision === 'allowed' && r.succeeded === undefined) return [];
  const otherwise = writesOf(r, 'else');
  if (r.succeeded === false && otherwise?.length !== 0) return otherwise ?? [];
  return writesOf(r, 'then') ?? [];
}

// conditionFailed tells whether a transaction wrote nothing because of its compares.
const conditionFailed = r => r.succeeded === false && namedWrites(r)[0]?.in === 'then';

function transactionPhrase(r) {
  const kinds = new Set(namedWrites(r).map(o => o.op));
  if (kinds.size === 0) return 'run a transaction';
  const verb = kinds.size > 1 ? 'change' : {put: 'write', delete: 'delete'}[[...kinds][0]];
  return verb + ' {writes}' + (conditionFailed(r) ? ', but the condition of the transaction was not met' : '');
}

// actions has a phrase for each method, or a function that returns the phrase for a record. A phrase begins with
// a verb. {field} stands for a field of the record, and a part in brackets is left out if the record lacks its field.
export const actions = {
  'KV/Range': 'read {keys}',
  'KV/RangeStream': 'read {keys}',
  'KV/Put': 'write {keys}[ with lease {lease}]',
  'KV/DeleteRange': r => r.deleted === 0 ? 'find nothing to delete at {keys}' : 'delete {keys}',
  'KV/Txn': transactionPhrase,
  'KV/Compact': 'compact the history[ up to revision {compact_revision}]',
  'Watch/Watch': 'watch {keys}',

  'Lease/LeaseGrant': r => r.granted ? 'create lease {granted}[ for {ttl} seconds]' : 'create a lease',
  'Lease/LeaseRevoke': 'revoke lease {lease}',
  'Lease/LeaseKeepAlive': 'renew lease {lease}',
  'Lease/LeaseTimeToLive': 'read lease {lease}',
  'Lease/LeaseLeases': 'list the leases',
  'Lock/Lock': 'acquire the lock {keys}',
  'Lock/Unlock': 'release the lock {keys}',
  'Election/Campaign': 'win the election {keys}',
  'Election/Proclaim': 'change the leader’s value in {keys}',
  'Election/Resign': 'resign as the leader {keys}',
  'Election/Leader': 'read the leader of {keys}',
  'Election/Observe': 'watch the election {keys}',

  'Auth/Authenticate': 'log in with a password',
  'Auth/AuthEnable': 'enable authentication',
  'Auth/AuthDisable': 'disable authentication',
  'Auth/AuthStatus': 'check whether authentication is enabled',
  'Auth/UserAdd': 'add user {name}',
  'Auth/UserDelete': 'delete user {name}',
  'Auth/UserChangePassword': 'change the password of user {name}',
  'Auth/UserGrantRole': 'grant role {role} to user {name}',
  'Auth/UserRevokeRole': 'revoke role {role} from user {name}',
  'Auth/UserGet': 'read user {name}',
  'Auth/UserList': 'list the users',
  'Auth/RoleAdd': 'add role {role}',
  'Auth/RoleDelete': 'delete role {role}',
  'Auth/RoleGrantPermission': 'allow role {role} to {permission} {keys}',
  'Auth/RoleRevokePermission': 'revoke the permission of role {role} on {keys}',
  'Auth/RoleGet': 'read role {role}',
  'Auth/RoleList': 'list the roles',
  'Access/GrantRight': 'grant the right {right} to role {role}',
  'Access/RevokeRight': 'revoke the right {right} from role {role}',
  'Access/Apply': previewable('apply a file of users and roles', 'the changes in a file of users and roles'),
  'Access/Check': 'check permissions',
  'Access/EmptyPasswords': 'check for empty passwords',
  'Access/Explain': 'check the access of a user',
  'Access/List': 'list the users and roles',
  'Access/Preview': 'preview a change of access',
  'Access/Watches': 'list the watches',
  'Shares/SetLimit': 'set the limit for {limit}',
  'Shares/RemoveLimit': 'remove the limit for {limit}',
  'Shares/ListLimits': 'list the limits',
  'Shares/Usage': 'read the usage by clients',

  'conclave-join/1': r => 'verified' in r || r.proof === 'id-token' ? 'log in with an OIDC token[ under rule {rule}]' : 'use a join token[ for user {cn}][ for member {name}]',
  'PKI/Issue': 'issue a certificate[ for {cn}]',
  'PKI/Revoke': r => r.serial ? 'revoke a certificate[ of {holder}]' : 'revoke the certificates[ of user {cn}]',
  'PKI/List': 'list the certificates',
  'PKI/Verify': 'verify a certificate',
  'PKI/RevocationList': 'read the revocation list',
  'PKI/CreateJoinToken': 'create a join token[ for user {cn}][ for member {name}]',
  'PKI/RevokeJoinToken': 'revoke a join token[ for {holder}]',
  'PKI/ListJoinTokens': 'list the join tokens',
  'PKI/SetLoginRule': 'set login rule {name}[ for user {cn}]',
  'PKI/RemoveLoginRule': 'remove login rule {name}',
  'PKI/ListLoginRules': 'list the login rules',
  'PKI/ExplainLogin': 'check a token against the login rules',
  'PKI/Trust': 'list the CAs',
  'PKI/RotateCA': 'rotate the CAs',
  'PKI/RetireCA': previewable('retire the old CAs', 'the retirement of the old CAs'),
  'PKI/RotateSecret': 'rotate the cluster secret',
  'PKI/ForgetSecret': 'remove the cluster secret',
  'PKI/SetRecoveryKey': r => r.recipient === 'none' ? 'remove the recovery key' : 'set the recovery key',
  'PKI/Evict': previewable('evict member {memberID}', 'the eviction of member {memberID}'),
  'Adoption/Adopt': 'adopt the built-in CA',
  'Adoption/Status': 'check the adoption of the built-in CA',

  'Cluster/MemberAdd': 'add a member at {peer_urls}',
  'Cluster/MemberRemove': 'remove member {memberID}',
  'Cluster/MemberUpdate': 'move member {memberID} to {peer_urls}',
  'Cluster/MemberPromote': 'promote member {memberID}',
  'Cluster/MemberList': 'list the members',
  'Membership/Readmit': 'readmit member {name}',
  'Membership/Resize': 'resize the cluster[ to {size} voters]',
  'Membership/AcceptCopy': 'accept the copied data of member {memberID}',
  'Maintenance/MoveLeader': 'transfer leadership to member {memberID}',
  'Maintenance/Alarm': byAction({GET: 'list the alarms', ACTIVATE: 'raise the alarm {alarm}', DEACTIVATE: 'clear the alarm {alarm}'}),
  'Maintenance/Downgrade': byAction({VALIDATE: 'check a downgrade[ to {version}]', ENABLE: 'start a downgrade[ to {version}]', CANCEL: 'cancel the downgrade'}),
  'Maintenance/Defragment': 'defragment the database',
  'Maintenance/Snapshot': 'download a snapshot',
  'Maintenance/Status': 'read the member’s status',
  'Maintenance/Hash': 'read the hash of the database',
  'Maintenance/HashKV': 'read the hash of the keys',
  'Backups/Take': 'take a backup',
  'Upgrade/Finish': 'finish the upgrade',
  'Upgrade/Status': 'read the status of the upgrade',
  'Follow/Step': 'record a step of following another cluster',
  'Follow/Keys': 'read the keys for following another cluster',
  'Follow/Status': 'read the status of following another cluster',
  'Relay/Serve': 'open a relay',
  'Audit/Search': 'search the audit log',
  'Audit/Records': 'search the audit log',
  'Audit/Anchors': 'read the anchors of the audit log',
  'Debug/Raft': 'read the member’s Raft state',
  'Debug/Watches': 'list the watches',
  'Overview/Show': 'read the cluster’s status',
  'Timeline/Lookup': 'look up the times of revisions',
  'Health/Check': 'check the member’s health',
  'Health/List': 'check the member’s health',
  'Health/Watch': 'watch the member’s health',

  'Member/Repair': 'repair damaged data',
  'Member/CompactEarly': 'compact the history[ up to revision {compact_revision}]',
  'Member/Autopilot': byAction({
    'add': 'add member {memberID}', 'promote': 'promote member {memberID}', 'remove': 'remove member {memberID}',
    'reset': 'reset member {memberID}', 'transfer-leadership': 'transfer leadership to member {memberID}',
  }),
};

const events = {start: 'The audit log started.', stop: 'The audit log stopped.', dropped: 'The audit log dropped {records} records.'};

const irregular = {
  apply: 'applied', find: 'found', log: 'logged', read: 'read', readmit: 'readmitted', reset: 'reset', run: 'ran', send: 'sent', set: 'set',
  take: 'took', transfer: 'transferred', verify: 'verified', win: 'won', write: 'wrote',
};
const pastTense = phrase => phrase.replace(/^\w+/, verb => irregular[verb] ?? verb.replace(/e?$/, 'ed'));

const permissions = {READ: 'read', WRITE: 'write', READWRITE: 'read and write'};

// The fields that only the full record shows, unless a phrase has them.
const background = ['seq', 'time', 'member', 'user', 'proof', 'auth', 'remote', 'via', 'rpc', 'key', 'range_end', 'ops', 'more_writes', 'steps_recorded', 'decision',
  'code', 'error', 'latency_ms', 'prev', 'hash', 'event', 'certificate_cn', 'certificate_uri', 'certificate_serial', 'revision', 'claims', 'verified',
  'action', 'dry_run', 'succeeded', 'deleted', 'profile', 'id', 'serial'];

const textOf = (r, field) => field === 'lease' || field === 'granted' ? BigInt(r[field]).toString(16) : [r[field]].flat().join(', ');

const keysOf = range => h('span', {class: 'key'}, words(spanOf({key: '', ...range}), ''));

// listOf names the keys of the first few writes.
function listOf(writes) {
  const named = writes.slice(0, 3).map((write, i) => [i > 0 && ', ', keysOf(write)]);
  return [named, writes.length > named.length && ` and ${writes.length - named.length} more`];
}

// valueOf returns a field in an element of its own, so that a name cannot pass for a part of the sentence.
function valueOf(r, field, members) {
  if (field === 'keys') return keysOf(r);
  if (field === 'writes') return listOf(namedWrites(r));
  if (field === 'memberID') return h('b', null, r.name ?? members.find(m => BigInt('0x' + m.id).toString(16) === r.id)?.name ?? r.id);
  if (field === 'permission') return permissions[r.permission] ?? 'access';
  return r[field] === undefined ? h('i', null, 'without a name') : h('b', null, textOf(r, field));
}

function actorOf(r, method, member) {
  if (r.user) return h('b', null, r.user);
  if (method === 'Member/Autopilot') return 'Autopilot';
  if (!r.remote) return ['Member ', h('b', null, member)];
  if (r.certificate_cn) return ['A client with the certificate ', h('b', null, r.certificate_cn)];
  return r.auth === 'off' || r.proof === 'join-token' ? 'A client' : 'An unidentified client';
}

// describe returns the sentence for a record in the log of a member, and the facts that it leaves out.
export function describe(r, member, members) {
  const method = (r.rpc ?? '').replace(/^\/.*\.(?=\w+\/)/, '');
  const action = Object.hasOwn(actions, method) && actions[method];
  const phrase = (typeof action === 'function' ? action(r) : action) || 'send the request {rpc}';
  const template = r.event ? events[r.event] ?? 'The audit log recorded {event}.' :
    ' ' + (r.decision === 'allowed' && !conditionFailed(r) ? pastTense(phrase) : 'tried to ' + phrase) + '.';

  const parts = template.replace(/\[(.*?\{(\w+)\}.*?)\]/g, (_, part, field) => (r[field] ?? '') === '' ? '' : part).split(/\{(\w+)\}/);
  const told = new Set([...background, ...parts.filter((_, i) => i % 2), ...parts.includes('memberID') ? ['name'] : []]);
  return {
    sentence: [!r.event && actorOf(r, method, member), parts.map((part, i) => i % 2 ? valueOf(r, part, members) : part)],
    facts: Object.keys(r).filter(field => !told.has(field) && textOf(r, field) !== '').map(field => field.replaceAll('_', ' ') + ': ' + textOf(r, field)),
  };
}
