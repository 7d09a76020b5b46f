// Creates a join token for a new client. The browser generates the token's key, and only the public
// half is sent to the cluster. The file has the format that pki/jointoken.go reads.
import {call, decode, encode, textOf} from './api.js';
import {icon} from './icons.js';
import {command, dialog, h, localCommand, notice, quote, show, showResult, when} from './ui.js';

const lifetimes = [['30m', '30 minutes', 1800], ['24h', '1 day', 86400], ['168h', '7 days', 604800]];
const utf8 = new TextEncoder();
const hex = bytes => Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join('');

// tokenID returns the ID of a token as commands show it.
export const tokenID = token => hex(decode(token.id));

const goEscapes = {'\x07': '\\a', '\b': '\\b', '\f': '\\f', '\n': '\\n', '\r': '\\r', '\t': '\\t', '\v': '\\v', '"': '\\"', '\\': '\\\\'};

// goQuote formats bytes as Go's %q does. The file's checksum is computed over that form.
export function goQuote(bytes) {
  let quoted = '';
  for (let i = 0; i < bytes.length;) {
    const size = bytes[i] < 0x80 ? 1 : bytes[i] < 0xe0 ? 2 : bytes[i] < 0xf0 ? 3 : 4;
    const character = textOf(bytes.subarray(i, i + size)), code = character?.codePointAt(0);
    if (character === null) quoted += '\\x' + hex([bytes[i]]);
    else if (character in goEscapes) quoted += goEscapes[character];
    else if (/[\p{L}\p{M}\p{N}\p{P}\p{S} ]/u.test(character)) quoted += character;
    else if (code < 0x80) quoted += '\\x' + hex([code]);
    else quoted += code < 0x10000 ? '\\u' + code.toString(16).padStart(4, '0') : '\\U' + code.toString(16).padStart(8, '0');
    i += character === null ? 1 : size;
  }
  return '"' + quoted + '"';
}

async function tokenFile(seed, {token, trust_domain: domain, ca_keys: encodedKeys = [], urls = []}) {
  const caKeys = encodedKeys.map(decode), quoted = text => goQuote(utf8.encode(text));
  const fields = `${quoted(domain)} [${urls.map(quoted).join(' ')}] ${quoted(token.user)} "" [${caKeys.map(goQuote).join(' ')}]`;
  const digest = await crypto.subtle.digest('SHA-256', new Uint8Array([...utf8.encode(fields), ...seed]));
  return [
    `# Join token ${tokenID(token)} of a conclave cluster, valid once until ${new Date(token.not_after * 1000).toISOString()}.`,
    '# Protect it like a password.',
    '-----BEGIN CONCLAVE JOIN TOKEN-----',
    'CA-Keys: ' + caKeys.map(hex).join(''),
    'Checksum: ' + hex(new Uint8Array(digest, 0, 8)),
    'Trust-Domain: ' + domain,
    'URLs: ' + urls.join(','),
    'User: ' + token.user,
    'Version: 1',
    '',
    encode(seed),
    '-----END CONCLAVE JOIN TOKEN-----',
    '',
  ].join('\n');
}

// createToken registers a new token, and returns it with the content of its file.
async function createToken(user, seconds) {
  let pair;
  try {
    pair = await crypto.subtle.generateKey('Ed25519', true, ['sign', 'verify']);
  } catch {
    throw new Error('This browser cannot generate the key of a token here. Run the command instead.');
  }
  const {d: seed, x: publicKey} = await crypto.subtle.exportKey('jwk', pair.privateKey);
  const fromJWK = text => decode(text.replaceAll('-', '+').replaceAll('_', '/'));
  const response = await call('conclave/join-tokens/create', {key: encode(fromJWK(publicKey)), user, lifetime_seconds: seconds});
  return {token: response.token, file: await tokenFile(fromJWK(seed), response)};
}

// accessWarning resolves to a function that warns if a user's certificate will allow nothing, as join-token create does.
async function accessWarning(session) {
  if (session.user.startsWith('conclave://')) return () => null; // --client-cert-user uri: users have other names

  let access;
  try {
    access = await call('conclave/access/list', {}, {signal: AbortSignal.timeout(10000)});
  } catch (error) {
    return () => notice('warn', 'Cannot check whether the user exists: ' + error.message);
  }

  const allowsSomething = name => name === 'root' || access.roles?.some(role => role.name === name && (role.permissions || role.rights));
  return name => {
    if (!access.enabled || !name) return null;
    const user = access.users.find(u => u.name === name);
    if (user?.roles?.some(allowsSomething)) return null;

    const cause = user ? 'has no permissions. Grant it a role' : 'does not exist. Check the name, or add the user';
    return notice('warn', `The certificate will give no access to keys, because user ${name} ${cause} under Users and roles.`);
  };
}

function requestForm(close, warningKnown) {
  const user = h('input', {type: 'text', required: true, autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false'});
  const lifetime = h('select', null, lifetimes.map(([, label]) => h('option', null, label)));
  const equivalent = h('div'), problem = h('div'), submit = h('button', {type: 'submit', class: 'primary'}, 'Create token');
  const warning = h('div');
  const oninput = async () => {
    show(equivalent, command(`conclave join-token create --user ${quote(user.value || 'NAME')} --lifetime ${lifetimes[lifetime.selectedIndex][0]}`));
    const warningFor = await warningKnown;
    show(warning, warningFor(user.value.trim()));
  };
  const onsubmit = async event => {
    event.preventDefault();
    submit.disabled = true;
    try {
      close(await createToken(user.value.trim(), lifetimes[lifetime.selectedIndex][2]));
    } catch (error) {
      showResult(problem, notice('bad', error.message));
      submit.disabled = false;
    }
  };
  oninput();
  return h('form', {oninput, onsubmit},
    h('p', null, 'A new client exchanges a join token for its certificate. The token works once.'),
    h('label', {class: 'field'}, 'User', user), h('label', {class: 'field'}, 'Token lifetime', lifetime), warning, equivalent, problem,
    h('div', {class: 'dialog-actions'}, submit, h('button', {type: 'button', onclick: () => close(null)}, 'Cancel')));
}

// addClient asks for a user, creates a token and offers its file. It returns a message, or '' if canceled.
export async function addClient(session) {
  const warningKnown = accessWarning(session);
  const created = await dialog('Add a client', close => requestForm(close, warningKnown));
  if (!created) return '';

  const warningFor = await warningKnown;
  const {token, file} = created, fileName = token.user.replace(/^\W|[^\w.@-]/g, '_') + '.token';
  const context = /^[a-z\d][\w.@-]{0,62}$/i.test(session.cluster) ? session.cluster : 'conclave';
  const url = URL.createObjectURL(new Blob([file], {type: 'application/octet-stream'}));
  const download = () => h('a', {href: url, download: fileName}).click();
  await dialog('Join token for ' + token.user, close => [
    warningFor(token.user),
    h('p', null, 'Download the token now: it cannot be shown again. It expires ', when(token.not_after), '. Protect it like a password.'),
    h('p', null, 'Copy the file to the client’s host, and run there:'),
    localCommand(`chmod 600 ${fileName} && conclave cert request --join-token-file ${fileName} --save-context ${context}`),
    h('div', {class: 'dialog-actions'},
      h('button', {type: 'button', class: 'primary', autofocus: true, onclick: download}, icon('download'), 'Download ' + fileName),
      h('button', {type: 'button', onclick: () => close(true)}, 'Done')),
  ]);
  URL.revokeObjectURL(url);
  return 'Created a join token for ' + token.user + '.';
}
