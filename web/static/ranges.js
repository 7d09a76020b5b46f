// Ranges of keys as people think of them, and what users may do in them. A span is {from, to}: the keys
// from one on and before another, as raw texts (keyname.js); to is null for the end of all keys.
import {after, fromBase64, spell, toBase64, word as shellWord} from './keyname.js';
import {notice} from './ui.js';

// spanOf reads a permission or a request: key and range_end are base64, as etcd has them.
export function spanOf({key, range_end: end}) {
  const from = fromBase64(key), to = fromBase64(end);
  if (!to) return {from, to: from + '\0'};
  return {from: from === '\0' ? '' : from, to: to === '\0' ? null : to};
}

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
  if (to === null) return from ? 'all keys from ' + spell(from) + ' onward' : 'all keys';
  if (to === from + '\0') return alone + (spell(from) || 'the empty key');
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
  if (to === null) return from ? '--from-key ' + word(from) : "--prefix ''";
  if (to === from + '\0') return word(from);
  return after(from) === to ? '--prefix ' + word(from) : word(from) + ' ' + word(to);
}

const least = (a, b) => a === null ? b : b === null ? a : a < b ? a : b;
const reaches = (to, key) => to === null || to >= key;

// union merges spans that touch.
function union(spans) {
  const out = [];
  for (const s of [...spans].sort((a, b) => a.from < b.from ? -1 : a.from > b.from ? 1 : 0)) {
    const last = out.at(-1);
    if (last && reaches(last.to, s.from)) last.to = last.to === null || s.to === null ? null : last.to > s.to ? last.to : s.to;
    else out.push({...s});
  }
  return out;
}

// minus returns the parts of spans that are not in others; both are unions.
function minus(spans, others) {
  const out = [];
  for (const s of spans) {
    let from = s.from, done = false;
    for (const o of others) {
      if (o.to !== null && o.to <= from) continue;
      if (s.to !== null && o.from >= s.to) break;
      if (o.from > from) out.push({from, to: least(o.from, s.to)});
      if (o.to === null || s.to !== null && o.to >= s.to) { done = true; break; }
      from = o.to;
    }
    if (!done) out.push({from, to: s.to});
  }
  return out;
}

const allowed = (access, roles, kind) => union(access.roles.filter(r => roles.includes(r.name)).flatMap(r => (r.permissions ?? []).filter(p => p[kind]).map(spanOf)));

// explain says by which roles a user may do something with all keys of a span; null: it may not.
export function explain(access, user, kind, span) {
  const roles = access.users.find(u => u.name === user)?.roles ?? [];
  if (minus([span], allowed(access, roles, kind)).length > 0) return null;
  const alone = roles.filter(r => minus([span], allowed(access, [r], kind)).length === 0);
  return alone.length > 0 ? alone.slice(0, 1) : roles.filter(r => minus([span], allowed(access, [r], kind)).some(s => s.from !== span.from || s.to !== span.to));
}
