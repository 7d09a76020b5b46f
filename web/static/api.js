// The member's JSON gateway, as curl would use it. Bytes are base64 there, and 64-bit numbers are
// texts. The token of a login lives in this module's memory and nowhere else.
import {heard} from './clock.js';

let token = '';

// Behind `conclave console`, the sign-in page has stored a session, which every request must carry. If a
// member has this address now, as through a forwarded port, the stored flags may name another cluster.
async function stored() {
  try {
    const found = JSON.parse(localStorage.getItem('conclave-proxy'));
    return found && (await fetch('/enter.js', {method: 'HEAD'})).ok ? found : {};
  } catch { return {}; }
}
const {session: proxySession, proxy: proxySettings = null} = await stored();

// proxy is {context, flags, user, certificate_serial} behind `conclave console`, and null on a member.
export const proxy = proxySettings;

// signedIn tells whether there is a login.
export const signedIn = () => token !== '';

const connection = new AbortController();

// disconnect forgets the login, and ends all requests and streams. The page cannot send any afterwards.
export function disconnect() {
  token = '';
  connection.abort();
}

let refused = () => {};

// whenRefused sets what is called when a request is refused for want of a login or a permission.
export function whenRefused(listener) { refused = listener; }

// Refusal is an error response: code is gRPC's, message the server's text.
export class Refusal extends Error {
  constructor(code, message, status) {
    super(message);
    this.code = code;
    this.status = status;
  }
  // denied: the user may not do that. unavailable: try later. again: sign in once more.
  get denied() { return this.code === 7; }
  get unavailable() { return this.code === 14 || this.code === 4; } // Unavailable, DeadlineExceeded
  get again() { return this.code === 16 || /invalid auth token|auth store is old|user name is empty/.test(this.message); }
}

// Over HTTP/1.1, a browser opens six connections to a host. One must stay free for alive.js, which would otherwise
// take requests that wait for a quorum for a member that does not respond.
const maxRequests = 5;
const queued = new Set(); // the functions that start the waiting requests, the oldest first
let running = 0;

// takeTurn resolves when a request may be sent. The caller must call endTurn then.
function takeTurn(signal) {
  signal.throwIfAborted();
  if (running < maxRequests) {
    running++;
    return Promise.resolve();
  }

  return new Promise((resolve, reject) => {
    queued.add(resolve);
    signal.addEventListener('abort', () => {
      queued.delete(resolve);
      reject(signal.reason);
    });
  });
}

function endTurn() {
  const [next] = queued;
  if (queued.delete(next)) next();
  else running--;
}

// call sends one request, such as call('kv/range', {key: encode('a')}). It is never sent again.
export async function call(path, body = {}, options = {}) {
  const signal = AbortSignal.any([connection.signal, options.signal].filter(Boolean));
  await takeTurn(signal);
  try {
    return await send(path, body, {...options, signal});
  } catch (error) {
    if (error.denied || error.again) refused();
    throw error;
  } finally {
    endTurn();
  }
}

// textUpTo reads a response, and refuses one of more than maxBytes as the member refuses one that is too large for it.
async function textUpTo(answer, maxBytes) {
  const reader = answer.body.getReader(), chunks = [];
  for (let size = 0, read; !(read = await reader.read()).done; chunks.push(read.value)) {
    if ((size += read.value.length) <= maxBytes) continue;
    reader.cancel();
    throw new Refusal(8, 'the response is too large');
  }
  return new Blob(chunks).text();
}

async function send(path, body, {signal, maxBytes} = {}) {
  const headers = {'Content-Type': 'application/json'};
  if (token) headers.Authorization = token;
  if (proxy) headers['Conclave-Session'] = proxySession;
  const answer = await fetch('/v3/' + path, {method: 'POST', headers, body: JSON.stringify(body), signal, credentials: 'same-origin', cache: 'no-store'});
  heard(answer.headers);
  const text = await (maxBytes ? textUpTo(answer, maxBytes) : answer.text());
  let json;
  try { json = JSON.parse(text); } catch { json = {message: text.trim()}; }
  if (!answer.ok) throw new Refusal(json.code, json.message || json.error || answer.statusText, answer.status);
  return json;
}

// reachesMember resolves to whether `conclave console` gets a response from a member. The member does no work for
// this request. It has no timeout, because the command changes to the next endpoint only after its own.
export function reachesMember() {
  const headers = {'Conclave-Session': proxySession, Authorization: 'none'}; // so that the command does not log in for it
  return fetch('/v3/', {method: 'OPTIONS', headers}).then(r => r.status !== 502, () => false);
}

// signIn gets a token for a name and a password.
export async function signIn(name, password) {
  token = (await call('auth/authenticate', {name, password})).token;
}

// stream opens a WebSocket to a streaming call, such as stream('watch', {create_request: {...}}, onmessage,
// onend). It returns {send, close}. onend gets the reason.
export function stream(path, first, onmessage, onend = () => {}) {
  connection.signal.throwIfAborted();
  const url = new URL('/v3/' + path, location.href);
  url.protocol = url.protocol.replace('http', 'ws');
  if (proxy) url.searchParams.set('session', proxySession);
  const socket = token ? new WebSocket(url, ['Bearer', token]) : new WebSocket(url);
  let ended = false;
  const end = reason => { if (!ended) { ended = true; onend(reason); } };
  socket.onopen = () => socket.send(JSON.stringify(first));
  socket.onmessage = e => {
    const m = JSON.parse(e.data);
    if (m.error) end(m.error.message || 'the stream was closed');
    else onmessage(m.result ?? m);
  };
  const close = () => {
    ended = true;
    socket.close();
  };
  connection.signal.addEventListener('abort', close);
  socket.onclose = e => {
    connection.signal.removeEventListener('abort', close);
    end(e.reason || 'the connection was closed');
  };
  return {send: m => socket.send(JSON.stringify(m)), close};
}

const utf8 = new TextEncoder(), strict = new TextDecoder('utf-8', {fatal: true, ignoreBOM: true});

// encode makes base64 of a text or of bytes; decode gives the bytes.
export function encode(data) {
  const b = typeof data === 'string' ? utf8.encode(data) : data;
  let s = '';
  for (let i = 0; i < b.length; i += 8192) s += String.fromCharCode(...b.subarray(i, i + 8192));
  return btoa(s);
}
export function decode(text) {
  const raw = atob(text ?? ''), b = new Uint8Array(raw.length);
  for (let i = 0; i < b.length; i++) b[i] = raw.charCodeAt(i); // Uint8Array.from takes seconds for a megabyte
  return b;
}

// textOf is bytes as a text, null where they are none.
export function textOf(b) {
  try { return strict.decode(b); } catch { return null; }
}
