// The dialog that adds a client: its role, its user and a join token, as conclave user add does.
import {call} from './api.js';
import {planClient, subjectOf} from './clientplan.js';
import {preview} from './effect.js';
import {icon} from './icons.js';
import {createToken, newKey} from './jointoken.js';
import {unspell, word} from './keyname.js';
import {wildcardWarning} from './ranges.js';
import {command, dialog, h, localCommand, notice, quote, show, showResult, when, withCode} from './ui.js';

const lifetimes = [['30m', '30 minutes', 1800], ['24h', '1 day', 86400], ['168h', '7 days', 604800]];
const kinds = {readwrite: 'read and write', read: 'read', write: 'write'};

const fileNameOf = user => user.replace(/^\W|[^\w.@-]/g, '_') + '.token';

async function loadCluster(session) {
  const ask = path => call('conclave/' + path, {}, {signal: AbortSignal.timeout(10000)});
  const [{users = [], roles = [], enabled = false}, {certificates = [], login_rules: rules = []}, {tokens = []}] =
    await Promise.all(['access/list', 'certificates/list', 'join-tokens/list'].map(ask));
  return {users, roles, certificates, rules, tokens, enabled, caller: session.user};
}

// needsOnlyToken tells whether the form names an existing user and no access, as for a person whose certificate has expired.
const needsOnlyToken = (cluster, {name, prefixes, roles}) => prefixes.length + roles.length === 0 && cluster.users.some(u => u.name === name);

const plan = (cluster, request) => needsOnlyToken(cluster, request) ? {steps: []} : planClient(cluster, request);

// commandOf returns the command that does what the form says.
function commandOf(cluster, request, lifetime) {
  const name = request.name || 'NAME', file = fileNameOf(subjectOf(name));
  if (needsOnlyToken(cluster, request)) return `conclave join-token create --user ${quote(subjectOf(name))} --lifetime ${lifetime}`;

  const access = [...request.prefixes.map(({kind, prefix}) => `--${kind} ${word(prefix) ?? prefix}`), ...request.roles.map(role => '--role ' + quote(role))];
  const flags = [...access, name.includes(':') && '--no-password', '--join-token ' + file].filter(Boolean);
  return ['conclave user add', ...name.startsWith('-') ? [...flags, '--', quote(name)] : [quote(name), ...flags]].join(' ');
}

// accessWarning says why a certificate will allow more or less than the form suggests.
function accessWarning(cluster, request) {
  if (!cluster.enabled) return notice('warn', 'Authentication is disabled, so the certificate will allow everything until you enable it.');

  const isURI = subjectOf(request.name) !== request.name;
  if (isURI && !request.roles.includes('root')) return notice('warn', 'For a user that is named by a URI, only the role root can renew the certificate.');
  if (request.prefixes.length > 0) return request.prefixes.map(p => wildcardWarning(p.prefix));

  const names = needsOnlyToken(cluster, request) ? cluster.users.find(u => u.name === request.name).roles ?? [] : request.roles;
  const roles = cluster.roles.filter(role => names.includes(role.name));
  if (names.includes('root')) return null;
  if (!roles.some(role => role.permissions || role.rights)) return notice('warn', `The certificate will give no access to keys, because user ${request.name} has no permissions.`);
  const renews = role => role.rights?.some(right => right === 'renew' || right.startsWith('issue client'));
  return !roles.some(renews) && notice('warn', `User ${request.name} cannot renew its certificate, because its roles lack the right “renew”.`);
}

function prefixRows() {
  const rows = [], list = h('div');
  const add = () => {
    const number = rows.length + 1;
    const kind = h('select', {'aria-label': 'Access to prefix ' + number}, Object.entries(kinds).map(([value, text]) => h('option', {value}, text)));
    const prefix = h('input', {type: 'text', class: 'key', 'aria-label': 'Prefix ' + number, autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false', placeholder: '/web/'});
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

// admit checks the request against the cluster as it is now, and takes the steps. It can be repeated after a failure.
async function admit(session, request, seconds) {
  const key = await newKey();
  const {refusal, steps} = plan(await loadCluster(session), request);
  if (refusal) throw new Error(refusal);

  for (const {path, request: body} of steps) await call(path, body);
  return {...await createToken(key, subjectOf(request.name), seconds), added: steps.length > 0};
}

function requestForm(session, cluster, close) {
  const user = h('input', {type: 'text', required: true, autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false'});
  const prefixes = prefixRows();
  const roles = [...new Set([...cluster.roles.map(r => r.name).filter(name => !name.startsWith('user:')), 'root'])].map(value => h('input', {type: 'checkbox', value}));
  const lifetime = h('select', null, lifetimes.map(([, label]) => h('option', null, label)));
  const about = h('div', {'aria-live': 'polite'}), problem = h('div'), submit = h('button', {type: 'submit', class: 'primary'}, 'Add client');
  const request = () => ({name: user.value.trim(), prefixes: prefixes.value(), roles: roles.filter(box => box.checked).map(box => box.value)});

  let previewed, effect, inputs = 0;
  const oninput = async () => {
    const asked = request(), {refusal, steps} = asked.name ? plan(cluster, asked) : {};
    const changes = steps?.map(step => step.change) ?? [];
    if (JSON.stringify(changes) !== previewed) effect = changes.length > 0 && preview(...changes);
    previewed = JSON.stringify(changes);

    submit.disabled = true;
    show(about, refusal ? notice('warn', withCode(refusal)) : [
      steps?.length === 0 && h('p', null, `User ${asked.name} already exists, and keeps its access. This only creates a token.`),
      effect.element, steps && accessWarning(cluster, asked), command(commandOf(cluster, asked, lifetimes[lifetime.selectedIndex][0])),
      lifetime.selectedIndex > 0 && !needsOnlyToken(cluster, asked) && h('p', {class: 'hint'}, `The command’s token always expires after ${lifetimes[0][1]}.`)]);

    const input = ++inputs;
    await effect.loaded;
    if (input === inputs) submit.disabled = !steps;
  };
  const onsubmit = async event => {
    event.preventDefault();
    submit.disabled = true;
    try {
      close(await admit(session, request(), lifetimes[lifetime.selectedIndex][2]));
    } catch (error) {
      showResult(problem, notice('bad', withCode(error.message)));
      submit.disabled = false;
    }
  };

  oninput();
  return h('form', {class: 'dialog-form', oninput, onsubmit},
    h('p', null, 'Adds a user with this access, and a join token, which the client exchanges for its certificate.'),
    h('label', {class: 'field'}, 'User', user), prefixes.element,
    h('fieldset', null, h('legend', null, 'Roles'), roles.map(box => h('label', {class: 'choice'}, box, ' ', box.value))),
    h('label', {class: 'field'}, 'Token lifetime', lifetime), about, problem,
    h('div', {class: 'dialog-actions'}, submit, h('button', {type: 'button', onclick: () => close(null)}, 'Cancel')));
}

async function offerToken(session, {token, file}) {
  const fileName = fileNameOf(token.user);
  const context = /^[a-z\d][\w.@-]{0,62}$/i.test(session.cluster) ? session.cluster : 'conclave';
  const url = URL.createObjectURL(new Blob([file], {type: 'application/octet-stream'}));
  const download = () => h('a', {href: url, download: fileName}).click();
  await dialog('Join token for ' + token.user, close => [
    h('p', null, 'Download the token now: it cannot be shown again. It expires ', when(token.not_after), '. Protect it like a password.'),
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
  const cluster = await loadCluster(session);
  const created = await dialog('Add a client', close => requestForm(session, cluster, close));
  if (!created) return '';

  await offerToken(session, created);
  return (created.added ? 'Granted the access, and created' : 'Created') + ' a join token for ' + created.token.user + '.';
}
