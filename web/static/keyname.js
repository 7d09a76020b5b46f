// Keys are bytes. These modules hold them as "raw" texts, with one character for each byte: raw texts
// compare, begin and end as the bytes do. People read what spell writes: text, with \x00 for a byte
// that cannot be seen, and \\ for a backslash.
import {showSpaces} from './names.js';
import {quote} from './ui.js';

const lenient = new TextDecoder('utf-8', {ignoreBOM: true});
const utf8 = new TextEncoder();
const unseen = /[\p{C}\p{Zl}\p{Zp}\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]/u;
const escape = byte => '\\x' + byte.toString(16).padStart(2, '0');

// hidden tells whether a text has characters that cannot be seen.
export const hidden = text => unseen.test(text);

export const fromBase64 = text => atob(text ?? '');
export const toBase64 = raw => btoa(raw);

export function toBytes(raw) {
  const b = new Uint8Array(raw.length);
  for (let i = 0; i < b.length; i++) b[i] = raw.charCodeAt(i);
  return b;
}

export function fromBytes(b) {
  let raw = '';
  for (let i = 0; i < b.length; i += 8192) raw += String.fromCharCode(...b.subarray(i, i + 8192));
  return raw;
}

export const fromText = text => fromBytes(utf8.encode(text));

// What may need an escape: a byte that is not printable ASCII, with the bytes that continue it in UTF-8, or a backslash.
const special = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -[\]-~]/g;

function spellCharacter(raw) {
  if (raw === '\\') return '\\\\';
  const text = raw.length > 1 && lenient.decode(toBytes(raw));
  const readable = text && !text.includes('\ufffd') && !hidden(text);
  return readable ? text : Array.from(toBytes(raw), escape).join('');
}

// spellPart writes a part of a key, in which spaces can be seen as they are.
export const spellPart = raw => raw.replace(special, spellCharacter);

// spell writes a key so that every one of its bytes can be seen, and unspell reads that back.
export const spell = raw => showSpaces(spellPart(raw));

// spellValue is like spell, but keeps spaces, tabs and line feeds.
export const spellValue = raw => raw.replace(special, found => (found === '\n' || found === '\t' ? found : spellCharacter(found)));

// escapeError returns the {offset} of the first backslash that does not begin an escape, or null.
export function escapeError(text) {
  for (const match of text.matchAll(/\\(\\|x[0-9a-fA-F]{2})?/g)) {
    if (!match[1]) return {offset: match.index};
  }
  return null;
}

export function unspell(text) {
  return fromText(text).replace(/\\\\|\\x([0-9a-fA-F]{2})/g, (_, hex) => (hex ? String.fromCharCode(parseInt(hex, 16)) : '\\'));
}

// after is the end of the range of all keys that begin with a prefix, '\0' (all) for none.
export function after(prefix) {
  for (let i = prefix.length - 1; i >= 0; i--) {
    if (prefix[i] !== '\xff') return prefix.slice(0, i) + String.fromCharCode(prefix.charCodeAt(i) + 1);
  }
  return '\0';
}

// word is a key as one word of a command line in bash; null if no command line can have it.
export function word(raw) {
  if (raw.includes('\0')) return null;
  const spelled = spellPart(raw);
  if (!spelled.includes('\\')) return quote(spelled);
  return "$'" + spelled.replaceAll("'", "\\'") + "'";
}
