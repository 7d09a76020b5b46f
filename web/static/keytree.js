// Finds what is directly below a prefix, in a directory of any size, without reading it. A name that
// continues after a separator is a directory: the search skips all of it and resumes after its end.
// Each skip depends on the one before. So the rest of the range is cut into cells where names are
// likely to differ, and one transaction looks for the first keys of up to 100 cells at a time. Ends of
// cells are guesses: they decide how fast children are found, not which.
import {call} from './api.js';
import {after, fromBase64, toBase64} from './keyname.js';

const together = 3; // transactions at a time
let seeks = 100; // of a transaction; fewer where --max-txn-ops is less than its 128
const starts = Array.from('0123456789:AZ[abcdefghijklmnopqrstuvwxyz{');

// below compares ends of ranges, where '\0' is behind everything.
const below = (key, end) => end === '\0' || key < end;

// behind is the first key that may not belong to a child.
const behind = row => (row.dir ? after(row.key) : row.key + '\0');

const get = (range, limit, revision) => ({
  key: toBase64(range.from || '\0'),
  range_end: toBase64(range.end),
  limit: String(limit),
  keys_only: true,
  revision: String(revision),
});

// childOf is the child of base in which a key is.
export function childOf(key, kv, base, separator) {
  const at = separator ? key.indexOf(separator, base.length) : -1;
  return at < 0 ? {key, dir: false, kv} : {key: key.slice(0, at + separator.length), dir: true};
}

// rowsOf makes children of keys, in order.
function rowsOf(kvs, base, separator) {
  const rows = [];
  for (const kv of kvs ?? []) {
    const key = fromBase64(kv.key);
    const last = rows.at(-1);
    if (last?.dir && key.startsWith(last.key)) continue;
    rows.push(childOf(key, kv, base, separator));
  }
  return rows;
}

// shared is how many characters two texts begin with together.
function shared(a, b) {
  let i = 0;
  while (i < a.length && a[i] === b[i]) i++;
  return i;
}

// cut parts a range behind the child last. at is how far names that follow each other are the same.
function cut(range, last, at, most) {
  const cells = [];
  let from = range.from;
  for (let i = Math.min(at, last.length - 1); i >= 0 && cells.length < most - 1; i--) {
    for (const c of [String.fromCharCode(last.charCodeAt(i) + 1), ...starts]) {
      const edge = last.slice(0, i) + c;
      if (c > '\xff' || c <= last[i] || edge <= from) continue;
      if (!below(edge, range.end) || cells.length >= most - 1) break;
      cells.push({from, end: edge});
      from = edge;
    }
  }
  cells.push({from, end: range.end});
  return cells;
}

// look reads the beginnings of cells, and returns what is in each.
async function look(cells, revision, signal) {
  const ranges = cells.map((c, i) => get(c, i === 0 ? 64 : 2, revision));
  return (await rangesOf(ranges, signal)).map(r => r ?? {});
}

// rangesOf answers many ranges by few calls, which run at the same time.
async function rangesOf(ranges, signal) {
  const calls = [];
  for (let i = 0; i < ranges.length; i += seeks) {
    calls.push(call('kv/txn', {success: ranges.slice(i, i + seeks).map(r => ({request_range: r}))}, {signal}));
  }
  try {
    return (await Promise.all(calls)).flatMap(r => r.responses.map(a => a.response_range));
  } catch (e) {
    if (seeks === 1 || !/too many operations/.test(e.message)) throw e;
    seeks = Math.ceil(seeks / 2);
    return rangesOf(ranges, signal);
  }
}

// explore replaces the first gaps of a list of rows and gaps by what is found there.
async function explore(list, q) {
  const rows = list.filter(p => !p.end);
  const gaps = list.length - rows.length;
  const next = [];
  const asked = [];
  const at = rows.reduce((most, row, i) => Math.max(most, i ? shared(rows[i - 1].key, row.key) : 0), q.base.length);
  let left = seeks * together;
  let last = '';
  let known = 0;
  for (const part of list) {
    if (!part.end) {
      last = part.key;
      known++;
      next.push(part);
    } else if (left <= 0 || known >= q.want) {
      next.push(part);
    } else {
      const cells = last
        ? cut(part, last, at, Math.min(left, seeks, Math.max(12, Math.floor((seeks * together) / gaps))))
        : [part];
      left -= cells.length;
      asked.push(...cells);
      next.push(...cells);
    }
  }
  const found = new Map((await look(asked, q.revision, q.signal)).map((r, i) => [asked[i], r]));
  return next.flatMap(part => {
    const r = found.get(part);
    if (!r) return [part];
    const rows = rowsOf(r.kvs, q.base, q.separator);
    const from = rows.length ? behind(rows.at(-1)) : part.end;
    return r.more && below(from, part.end) ? [...rows, {from, end: part.end}] : rows;
  });
}

// children returns up to want children below base whose keys begin with prefix, from the key from on:
// {rows: [{key, dir, kv}], next, revision, count}. next is where to continue, null at the end.
export async function children({base, prefix, separator, from = prefix, revision = 0, want = 100, signal}) {
  const q = {base, separator, revision, want, signal};
  const end = after(prefix);
  const first = await call('kv/range', get({from, end}, want + 1, revision), {signal});
  const rows = rowsOf(first.kvs, base, separator);
  let list = rows;
  if (first.more && below(behind(rows.at(-1)), end)) list = [...rows, {from: behind(rows.at(-1)), end}];
  for (;;) {
    const gap = list.findIndex(p => p.end);
    const known = gap < 0 ? list : list.slice(0, gap);
    if (gap < 0 || known.length >= want) {
      const page = known.slice(0, want);
      const more = known.length > want || gap >= 0;
      return {
        rows: page,
        next: more ? behind(page.at(-1)) : null,
        revision: Number(first.header.revision),
        count: Number(first.count ?? 0),
      };
    }
    list = await explore(list, q);
  }
}

// counts tells how many keys are in directories.
export async function counts(dirs, revision = 0, signal) {
  const all = [];
  const size = seeks * together;
  for (let i = 0; i < dirs.length; i += size) {
    all.push(
      ...(await rangesOf(
        dirs.slice(i, i + size).map(dir => ({
          key: toBase64(dir || '\0'),
          range_end: toBase64(after(dir)),
          count_only: true,
          revision: String(revision),
        })),
        signal,
      )),
    );
  }
  return all.map(r => Number(r?.count ?? 0));
}

const pageBytes = 8e6;

// weight estimates the size of a key in JSON.
const weight = kv => kv.key.length + (kv.value ?? '').length + 100;

// keysAt yields the keys with a prefix, with their values, in order. A read at an earlier revision visits all keys
// after its first one, so a few long reads are better than many short ones. At revision 0, each read sees the
// current keys. counted gets the number of keys that are left.
export async function* keysAt(prefix, revision, {signal, counted} = {}) {
  const request = {range_end: toBase64(after(prefix)), revision: String(revision)};
  for (let from = prefix || '\0', limit = 50; ; ) {
    const options = {signal, maxBytes: limit > 1 && 4 * pageBytes};
    const page = await call('kv/range', {...request, key: toBase64(from), limit: String(limit)}, options).catch(e => {
      if (e.code !== 8 || limit === 1) throw e; // ResourceExhausted: these values are larger than the previous ones
    });
    if (!page) {
      limit = Math.ceil(limit / 8);
      continue;
    }
    const {kvs = [], more, count = 0} = page;
    counted?.(Number(count));
    for (const kv of kvs) yield {...kv, name: fromBase64(kv.key)};
    if (!more) return;
    from = fromBase64(kvs.at(-1).key) + '\0';
    const average = kvs.reduce((sum, kv) => sum + weight(kv), 0) / kvs.length;
    limit = Math.round(Math.min(revision ? 20000 : 2000, limit * 20, Math.max(1, pageBytes / average)));
  }
}
