// The dialog that adds a client: its role, its user and a join token, as conclave user add does.
import {call, Refusal} from './api.js';
import {change} from './changedialog.js';
import {planClient, subjectOf} from './clientplan.js';
import {icon} from './icons.js';
import {createToken, newKey} from './jointoken.js';
import {unspell, word} from './keyname.js';
import {showSpaces} from './names.js';
import {wildcardWarning} from './ranges.js';
import {dialog, h, localCommand, notice, quote, when} from './ui.js';

const lifetimes = [['30m', '30 minutes', 1800], ['24h', '1 day', 86400], ['168h', '7 days', 604800]];
const failedPrecondition = 9; // a gRPC code
const kinds = {readwrite: 'read and write', read: 'read', write: 'write'};
const verbatim = {type: 'text', autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false'};

const fileNameOf = user => user.replace(/^\W|[^\w.@-]/g, '_') + '.token';

async function loadCluster(session, signal) {
  const ask = path => call('conclave/' + path, {}, {signal});
  const [{users = [], roles = [], enabled = false}, {certificates = [], login_rules: rules = []}, {tokens = []}] =
    await Promise.all(['access/list', 'certificates/list', 'join-tokens/list'].map(ask));
  return {users, roles, certificates, rules, tokens, enabled, caller: session.user};
}

// needsOnlyToken tells whether the form names an existing user and no access, as for a person whose certificate has expired.
function needsOnlyToken(cluster, {name, prefixes, roles}) {
  return prefixes.length + roles.length === 0 && cluster.users.some(u => u.name === name);
}

const planAccess = (cluster, request) => needsOnlyToken(cluster, request) ? {steps: []} : planClient(cluster, request);

// commandOf returns the command that does what the form says.
function commandOf(cluster, request, lifetime) {
  const name = request.name || 'NAME';
  if (needsOnlyToken(cluster, request)) return `conclave join-token create --user ${quote(subjectOf(name))} --lifetime ${lifetime}`;

  const flags = [
    ...request.prefixes.map(({kind, prefix}) => `--${kind} ${word(prefix) ?? prefix}`),
    ...request.roles.map(role => '--role ' + quote(role)),
    name.includes(':') && '--no-password',
    '--join-token ' + fileNameOf(subjectOf(name)),
  ].filter(Boolean);
  return ['conclave user add', ...name.startsWith('-') ? [...flags, '--', quote(name)] : [quote(name), ...flags]].join(' ');
}

// accessWarning says why a certificate will allow more or less than the form suggests.
function accessWarning(cluster, request) {
  if (!cluster.enabled) return notice('warn', 'Authentication is disabled, so the certificate will allow everything until you enable it.');

  const isURI = subjectOf(request.name) !== request.name;
  if (isURI && !request.roles.includes('root')) {
    return notice('warn', 'For a user that is named by a URI, only the role root can renew the certificate.');
  }
  if (request.prefixes.length > 0) return request.prefixes.map(p => wildcardWarning(p.prefix));

  const names = needsOnlyToken(cluster, request) ? cluster.users.find(u => u.name === request.name).roles ?? [] : request.roles;
  const roles = cluster.roles.filter(role => names.includes(role.name));
  if (names.includes('root')) return null;
  if (!roles.some(role => role.permissions || role.rights)) {
    return notice('warn', `The certificate will give no access to keys, because user ${request.name} has no permissions.`);
  }

  const renews = role => role.rights?.some(right => right === 'renew' || right.startsWith('issue client'));
  if (roles.some(renews)) return false;
  return notice('warn', `User ${request.name} cannot renew its certificate, because its roles lack the right “renew”.`);
}

function prefixRows() {
  const rows = [];
  const list = h('div');
  const add = () => {
    const number = rows.length + 1;
    const kind = h('select', {'aria-label': 'Access to prefix ' + number},
      Object.entries(kinds).map(([value, text]) => h('option', {value}, text)));
    const prefix = h('input', {...verbatim, class: 'key', 'aria-label': 'Prefix ' + number, placeholder: '/web/'});
    rows.push({kind, prefix});
    list.append(h('div', {class: 'row prefix-row'}, kind, prefix));
    return kind;
  };
  add();

  return {
    element: h('fieldset', null, h('legend', null, 'Keys'), list,
      h('button', {type: 'button', class: 'quiet small', onclick: () => add().focus()}, icon('plus'), 'Add a prefix')),
    value: () => rows.filter(row => row.prefix.value !== '').map(row => ({kind: row.kind.value, prefix: unspell(row.prefix.value)})),
  };
}

// requestForm returns the fields of the dialog, and a function that reads them.
function requestForm({roles: existing = []}) {
  const user = h('input', {...verbatim, required: true});
  const prefixes = prefixRows();
  const roleNames = new Set([...existing.map(r => r.name).filter(name => !name.startsWith('user:')), 'root']);
  const roles = [...roleNames].map(value => h('input', {type: 'checkbox', value}));
  const lifetime = h('select', null, lifetimes.map(([, label]) => h('option', null, label)));

  const fields = [
    h('p', null, 'Adds a user with this access, and a join token, which the client exchanges for its certificate.'),
    h('label', {class: 'field'}, 'User', user),
    prefixes.element,
    h('fieldset', null, h('legend', null, 'Roles'), roles.map(box => h('label', {class: 'choice'}, box, ' ', showSpaces(box.value)))),
    h('label', {class: 'field'}, 'Token lifetime', lifetime),
  ];
  const request = () => ({
    name: user.value,
    prefixes: prefixes.value(),
    roles: roles.filter(box => box.checked).map(box => box.value),
    lifetime: lifetimes[lifetime.selectedIndex],
  });
  return {fields, request};
}

// tokenStep creates the join token, unless somebody else has changed the user or its role between the earlier steps.
function tokenStep(session, key, request) {
  const send = async () => {
    const {refusal} = planAccess(await loadCluster(session, AbortSignal.timeout(10000)), request);
    if (refusal) throw new Refusal(failedPrecondition, refusal, 400);

    const [, , seconds] = request.lifetime;
    return createToken(key, subjectOf(request.name), seconds);
  };
  return {text: 'create the join token', send};
}

// planRequest returns the plan of the dialog. key is null if the browser cannot generate one.
function planRequest(session, key, cluster, request) {
  const line = commandOf(cluster, request, request.lifetime[0]);
  if (!key) return {refusal: 'This browser cannot generate the key of a token here. Run the command instead.', line};
  if (!request.name) return {line};

  const {refusal, steps} = planAccess(cluster, request);
  if (refusal) return {refusal};

  const commandIgnoresLifetime = request.lifetime !== lifetimes[0] && !needsOnlyToken(cluster, request);
  const notes = () => [
    steps.length === 0 && h('p', null, `User ${request.name} already exists, and keeps its access. This only creates a token.`),
    accessWarning(cluster, request),
    commandIgnoresLifetime && h('p', {class: 'hint'}, `The command’s token always expires after ${lifetimes[0][1]}.`),
  ];

  // The token gives the access that the user has already, which no preview shows.
  const held = cluster.users.find(u => u.name === request.name)?.roles;
  const facts = [cluster.enabled, held, cluster.roles.filter(role => held?.includes(role.name))];
  return {steps: [...steps, tokenStep(session, key, request)], line, notes, facts};
}

async function offerToken(session, {token, file}) {
  const fileName = fileNameOf(token.user);
  const context = /^[a-z\d][\w.@-]{0,62}$/i.test(session.cluster) ? session.cluster : 'conclave';
  const url = URL.createObjectURL(new Blob([file], {type: 'application/octet-stream'}));
  const download = () => h('a', {href: url, download: fileName}).click();
  await dialog('Join token for ' + token.user, close => [
    h('p', null, 'Download the token now: it cannot be shown again. It expires ', when(token.not_after),
      '. Protect it like a password.'),
    h('p', null, 'Copy the file to the client’s host, and run there:'),
    localCommand(`chmod 600 ${fileName} && conclave cert request --join-token-file ${fileName} --save-context ${context}`),
    h('div', {class: 'dialog-actions'},
      h('button', {type: 'button', class: 'primary', autofocus: true, onclick: download}, icon('download'), 'Download ' + fileName),
      h('button', {type: 'button', onclick: () => close(true)}, 'Done')),
  ]);
  URL.revokeObjectURL(url);
}

// addClient returns a message, or '' if it was canceled.
export async function addClient(session) {
  const key = await newKey();
  const read = signal => loadCluster(session, signal);
  const {fields, request} = requestForm(await call('conclave/access/list', {}, {signal: AbortSignal.timeout(10000)}));

  const plan = cluster => planRequest(session, key, cluster, request());
  const made = await change({title: 'Add a client', verb: 'Add client', fields, read, plan});
  if (!made) return '';

  await offerToken(session, made.response);
  return (made.steps.length > 1 ? 'Granted the access, and created' : 'Created') + ' a join token for ' + made.response.token.user + '.';
}
