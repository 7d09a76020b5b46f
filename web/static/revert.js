// Reverts the keys with a prefix to an earlier revision, by the rules of `conclave revert`: the preview is taken at
// one revision, a key that changes after it is skipped, and keys with leases are left alone.
import {call} from './api.js';
import {keysAt, weight} from './keytree.js';

const named = 50; // keys that a preview or a result lists
const batchKeys = 50;
const batchBytes = 500000;
const together = 8; // transactions at a time

// differences yields {kind, name, old, now} for each key that differs between the target and the base revision.
async function* differences({prefix, target, base}) {
  const [olds, nows] = [keysAt(prefix, target), keysAt(prefix, base)];
  const next = async keys => (await keys.next()).value;
  for (let a = await next(olds), b = await next(nows); a || b; ) {
    const old = a && (!b || a.name <= b.name) ? a : null;
    const now = b && (!a || b.name <= a.name) ? b : null;
    if (!old || !now || old.value !== now.value || old.lease !== now.lease) {
      const kind = old?.lease || now?.lease ? 'leased' : !now ? 'create' : !old ? 'delete' : 'change';
      yield {kind, name: (old ?? now).name, old, now};
    }
    if (old) a = await next(olds);
    if (now) b = await next(nows);
  }
}

// preview returns the plan for reverting from the revision base to target: the number of keys of each kind, their
// total without the leased ones, and the first keys.
export async function preview(prefix, target, base) {
  const plan = {prefix, target, base, create: 0, change: 0, delete: 0, leased: 0, total: 0, keys: []};
  for await (const {kind, name} of differences(plan)) {
    plan[kind]++;
    if (kind !== 'leased' && plan.total++ < named) plan.keys.push({kind, name});
  }
  return plan;
}

// revert carries out a plan. It updates result, {written, skipped, names}, and calls progress after each step.
// names are the first of the skipped keys.
export async function revert(plan, result, progress) {
  let batches = [];
  let bytes = 0;
  const write = async batch => {
    const r = await call('kv/txn', {success: batch.map(operation)});
    batch.forEach(({name}, i) => {
      if (r.responses[i].response_txn?.succeeded) result.written++;
      else if (result.skipped++ < named) result.names.push(name);
    });
  };
  const flush = async () => {
    const failed = (await Promise.allSettled(batches.map(write))).find(r => r.status === 'rejected');
    if (failed) throw failed.reason;
    batches = [];
    progress();
  };
  for await (const d of differences(plan)) {
    if (d.kind === 'leased') continue;
    const size = weight(d.old ?? {key: d.now.key});
    bytes += size;
    if (!batches.length || bytes > batchBytes || batches.at(-1).length >= batchKeys) {
      if (batches.length >= together) await flush();
      batches.push([]);
      bytes = size;
    }
    batches.at(-1).push(d);
  }
  await flush();
}

// operation reverts one key, if it is still as it was in the preview.
function operation({old, now}) {
  const {key} = old ?? now;
  return {
    request_txn: {
      compare: [{key, target: 'MOD', result: 'EQUAL', mod_revision: now?.mod_revision ?? '0'}],
      success: [old ? {request_put: {key, value: old.value ?? ''}} : {request_delete_range: {key}}],
    },
  };
}
