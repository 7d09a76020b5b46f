// Reads leases, and the locks and elections that are made of them: keys below a name, each with the lease that its last part
// names. The oldest key holds. The number of requests does not depend on the number of leases. Keys are raw texts (keyname.js).
import {call} from './api.js';
import {after, fromBase64, toBase64} from './keyname.js';

export const pageSize = 100; // leases, locks, and the listed waiters of a lock
const maxScannedKeys = 5000; // in one request, without their values
const concurrency = 4;

export const hex = id => BigInt(id).toString(16);

// lockOf returns the name of the lock or election that a key with a lease belongs to, or null.
export function lockOf(key, lease = '0') {
  const suffix = '/' + hex(lease);
  const isLockKey = lease !== '0' && key.length > suffix.length && key.endsWith(suffix);
  return isLockKey ? key.slice(0, -suffix.length) : null;
}

// mapConcurrently is like map for an asynchronous function, of which a few calls run at a time.
async function mapConcurrently(items, read) {
  const results = [];
  const entries = items.entries(); // shared by the workers
  const work = async () => {
    for (const [index, item] of entries) results[index] = await read(item);
  };
  await Promise.all(Array.from({length: concurrency}, work));
  return results;
}

function nullIfDenied(error) {
  if (error.denied) return null;
  throw error;
}

const timeToLive = (id, keys, signal) => call('lease/timetolive', {ID: id, keys}, {signal});

// readLease resolves to {id, remaining, granted, keys}, or to null if the lease does not exist. keys is null if the user may not read them.
export async function readLease(id, signal) {
  const withKeys = await timeToLive(id, true, signal).catch(nullIfDenied);
  const {TTL: remaining = 0, grantedTTL: granted, keys = []} = withKeys ?? await timeToLive(id, false, signal);
  if (Number(remaining) < 0) return null;
  return {id, remaining: Number(remaining), granted: Number(granted), keys: withKeys && keys.map(fromBase64).sort()};
}

async function readLeases(ids, signal) {
  const leases = await mapConcurrently(ids, id => readLease(id, signal));
  return leases.filter(Boolean);
}

// listLeases resolves to all IDs in ascending order, which renewals do not change, or to null if the user may not list them.
async function listLeases(signal) {
  await timeToLive('0', false, signal); // unlike the list, this needs a quorum, and waits until the member has caught up
  const list = await call('lease/leases', {}, {signal}).catch(nullIfDenied);
  const ids = list?.leases?.map(lease => BigInt(lease.ID)) ?? [];
  return list && ids.sort((a, b) => Number(a - b)).map(String);
}

function readPrefix(prefix, options, signal) {
  return call('kv/range', {key: toBase64(prefix || '\0'), range_end: toBase64(after(prefix)), ...options}, {signal});
}

// readLock resolves to {name, queue, length, exact}. queue has the holder and the first waiters, as {lease, since, value}.
// length counts all of them. Unless it is exact, there may be more.
async function readLock(name, signal) {
  const read = async options => {
    const response = await readPrefix(name + '/', {sort_target: 'CREATE', sort_order: 'ASCEND', ...options}, signal);
    const queue = (response.kvs ?? [])
      .filter(kv => lockOf(fromBase64(kv.key), kv.lease) === name)
      .map(kv => ({lease: kv.lease, since: kv.create_revision, value: fromBase64(kv.value)}));
    return {name, queue, length: queue.length, exact: !response.more, revision: response.header.revision};
  };

  const first = await read({limit: pageSize});
  if (first.exact) return first;

  const all = await read({limit: maxScannedKeys, keys_only: true});
  if (all.length === 0) return all;

  const {queue} = await read({limit: pageSize, min_create_revision: all.queue[0].since, revision: all.revision});
  return {...all, queue};
}

// findLockNames resolves to {names, complete}. If some leases were not read, it also searches the keys with the prefix.
async function findLockNames(prefix, leases, total, signal) {
  const names = leases.flatMap(lease => (lease.keys ?? []).map(key => lockOf(key, lease.id)));
  let complete = total !== null && total <= pageSize && leases.every(lease => lease.keys);

  const scanWouldBeDenied = total === null && prefix === '';
  if (!complete && !scanWouldBeDenied) {
    const scan = await readPrefix(prefix, {limit: maxScannedKeys, keys_only: true}, signal).catch(nullIfDenied);
    names.push(...(scan?.kvs ?? []).map(kv => lockOf(fromBase64(kv.key), kv.lease)));
    complete = scan !== null && !scan.more;
  }
  if (!complete && prefix) names.push(prefix); // it may be a full name

  return {names: [...new Set(names)].filter(name => name?.startsWith(prefix)).sort(), complete};
}

// readPage reads the leases of one page, and the first locks whose names have a prefix. It resolves to:
//   leases, offset, total  the page, its position, and the number of leases, which is null if the user may not list them
//   locks, omitted         the locks, and the number of those that were found but not read
//   complete               whether there can be no other locks with the prefix
export async function readPage(pageNumber, prefix, signal) {
  const ids = await listLeases(signal);
  const total = ids?.length ?? null;
  const lastPage = Math.max(0, Math.ceil(total / pageSize) - 1);
  const offset = Math.min(pageNumber, lastPage) * pageSize;
  const leases = await readLeases(ids?.slice(offset, offset + pageSize) ?? [], signal);

  const {names, complete} = await findLockNames(prefix, leases, total, signal);
  const locks = await mapConcurrently(names.slice(0, pageSize), name => readLock(name, signal).catch(nullIfDenied));
  const isSettled = lock => lock !== null && (lock.length > 0 || lock.exact);

  return {
    leases,
    offset,
    total,
    locks: locks.filter(lock => lock?.length > 0),
    omitted: names.length - locks.length,
    complete: complete && locks.every(isSettled),
  };
}
