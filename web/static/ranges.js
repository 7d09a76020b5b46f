// Ranges of keys as people think of them. A span is {from, to}: the keys from one on and before another, as raw texts
// (keyname.js); to is null for the end of all keys. web/testdata/ranges.json tests these functions and their Go counterparts.
import {after, fromBase64, spell, toBase64, word as shellWord} from './keyname.js';
import {notice} from './ui.js';

const firstKey = '\0'; // as the end of a range, it means that there is none

// rawSpan returns the span of a key and a range_end that are raw texts.
export function rawSpan(key, end) {
  if (!end) return {from: key, to: key + '\0'};
  return {from: key || firstKey, to: end === firstKey ? null : end};
}

// spanOf reads a permission or a request: key and range_end are base64, as etcd has them.
export const spanOf = ({key, range_end: end}) => rawSpan(fromBase64(key), fromBase64(end));

// scopes are the ways to name a range, by the text of a choice.
export const scopes = {below: 'keys with prefix', key: 'the key', all: 'all keys'};

// rangeOf is the range of one of scopes, as the gateway takes it.
export function rangeOf(scope, key) {
  if (scope === 'key') return {key: toBase64(key)};
  if (scope === 'all' || key === '') return {key: toBase64('\0'), range_end: toBase64('\0')};
  return {key: toBase64(key), range_end: toBase64(after(key))};
}

// words says what a span is. alone stands before a single key.
export function words({from, to}, alone = 'the key ') {
  if (to === null) return from !== firstKey ? 'all keys from ' + spell(from) + ' onward' : 'all keys';
  if (to === from + '\0') return alone + (spell(from) || 'the empty key');
  if (from === firstKey) return 'keys before ' + spell(to);
  if (after(from) === to) return (from.endsWith('/') ? 'keys under ' : 'keys with prefix ') + spell(from);
  return 'keys from ' + spell(from) + ' up to but excluding ' + spell(to);
}

// wildcardWarning warns about a * in the key of a permission, as the command line does.
export function wildcardWarning(key) {
  const star = key.indexOf('*');
  if (star < 0) return null;
  const advice = star === key.length - 1 ? ` For all keys that begin with ${spell(key.slice(0, star))}, omit the * and grant a prefix.` : '';
  return notice('warn', `* is not a wildcard: a permission on ${spell(key)} matches only a literal *.${advice}`);
}

// A key with NUL has no shell form. It is left as it is, so that command() offers nothing to copy.
const word = key => shellWord(key) ?? key;

// shell is a span as the arguments of a command that takes a range.
export function shell({from, to}) {
  if (to === null) return from !== firstKey ? '--from-key ' + word(from) : "--from-key ''";
  if (to === from + '\0') return word(from);
  return after(from) === to ? '--prefix ' + word(from) : word(from) + ' ' + word(to);
}

// covers tells whether spans together have all keys of another.
export function covers(spans, {from, to}) {
  let firstUncovered = from;
  for (const span of spans.toSorted((a, b) => a.from < b.from ? -1 : 1)) {
    if (span.from > firstUncovered) return false;
    if (span.to === null) return true;
    if (span.to <= firstUncovered) continue;
    if (to !== null && span.to >= to) return true;
    firstUncovered = span.to;
  }
  return false;
}
