// Changes of keys. Each is a transaction that looks first whether the key is still as it was when the
// user saw it: nobody's change is overwritten. None of them touches a Kubernetes object.
import {call, encode} from './api.js';
import {after, fromBase64, fromBytes, spell, toBase64} from './keyname.js';
import {keysAt} from './keytree.js';
import {isAmongObjects, isObject, objectFinder, readOnlyText} from './kubernetesobjects.js';

const comparedKeys = 250000; // in one transaction, a little below kv.MaxCompared

async function change(key, seen, operation) {
  if (seen && (await isObject(key, fromBase64(seen.value)))) throw new Error(readOnlyText);

  const response = await call('kv/txn', {
    compare: [{key: toBase64(key), target: 'MOD', result: 'EQUAL', mod_revision: seen?.mod_revision ?? '0'}],
    success: [operation],
    failure: [{request_range: {key: toBase64(key)}}],
  });
  if (response.succeeded) return {done: true, revision: Number(response.header.revision)};
  return {done: false, kv: response.responses?.[0]?.response_range?.kvs?.[0] ?? null};
}

// put writes a value (bytes) if the key is still the kv that was seen, null if there was no key. A key
// that exists keeps its lease; a new one gets lease, '0' for none. It returns {done, revision}, or where
// the key is another now {done: false, kv}.
export async function put(key, value, seen, lease = '0') {
  const makesObject = (await isObject(key, fromBytes(value))) || (!seen && (await isAmongObjects(key)));
  if (makesObject) throw new Error(readOnlyText);

  const leaseOption = seen ? {ignore_lease: true} : {lease};
  return change(key, seen, {request_put: {key: toBase64(key), value: encode(value), ...leaseOption}});
}

// isLeaseGone tells whether put has failed because its lease does not exist.
export const isLeaseGone = error => error.code === 5; // NotFound

// leaseText is the ID of a lease as commands print it.
export const leaseText = lease => BigInt.asUintN(64, BigInt(lease)).toString(16);

// remove deletes a key in the same way as put writes one.
export const remove = (key, seen) => change(key, seen, {request_delete_range: {key: toBase64(key)}});

// planRemoval reads the keys that a prefix has at a revision, and fails if one is a Kubernetes object. It returns
// {revision, ranges}, with one range for each transaction. progress gets the number of keys that were read.
export async function planRemoval(prefix, revision, {signal, progress, rangeKeys = comparedKeys}) {
  const find = objectFinder(signal);
  const starts = [prefix || '\0'];
  let count = 0;
  for await (const {name, value} of keysAt(prefix, revision, {signal, counted: () => progress?.(count)})) {
    const isProtected = await find(name, fromBase64(value));
    if (isProtected) throw new Error(`Nothing was deleted, because the keys include ${spell(name)}. ${readOnlyText}`);
    if (count > 0 && count % rangeKeys === 0) starts.push(name);
    count++;
  }

  const ranges = starts.map((start, i) => ({key: toBase64(start), range_end: toBase64(starts[i + 1] ?? after(prefix))}));
  return {revision, ranges};
}

// removeAll carries out a plan, and stops at a range in which a key was written after the plan's revision. It returns
// {done, deleted, revision, error}: revision is that of the last deletion, and error that of a failed request.
export async function removeAll(plan) {
  const result = {done: false, deleted: 0, revision: 0, error: null};
  for (const range of plan.ranges) {
    const unchanged = {...range, target: 'MOD', result: 'LESS', mod_revision: String(plan.revision + 1)};
    let response;
    try {
      response = await call('kv/txn', {compare: [unchanged], success: [{request_delete_range: range}]});
    } catch (error) {
      return {...result, error};
    }

    if (!response.succeeded) return result;
    result.deleted += Number(response.responses[0].response_delete_range.deleted ?? 0);
    result.revision = Number(response.header.revision);
  }
  return {...result, done: true};
}
