// Creates a join token. The browser generates the token's key, and only the public
// half is sent to the cluster. The file has the format that pki/jointoken.go reads.
import {call, decode, encode, textOf} from './api.js';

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
    const character = textOf(bytes.subarray(i, i + size));
    const code = character?.codePointAt(0);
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

// newKey returns the key of a token, or null if the browser cannot generate one.
export async function newKey() {
  let pair;
  try {
    pair = await crypto.subtle.generateKey('Ed25519', true, ['sign', 'verify']);
  } catch {
    return null;
  }
  const {d: seed, x: publicKey} = await crypto.subtle.exportKey('jwk', pair.privateKey);
  const fromJWK = text => decode(text.replaceAll('-', '+').replaceAll('_', '/'));
  return {seed: fromJWK(seed), publicKey: fromJWK(publicKey)};
}

// createToken registers a new token, and returns it with the content of its file.
export async function createToken({seed, publicKey}, user, seconds) {
  const response = await call('conclave/join-tokens/create', {key: encode(publicKey), user, lifetime_seconds: seconds},
    {signal: AbortSignal.timeout(30000)});
  return {token: response.token, file: await tokenFile(seed, response)};
}
