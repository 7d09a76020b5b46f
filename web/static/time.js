// Reads the history of keys. The member keeps each revision until it is compacted.
import {call, stream} from './api.js';
import {after, fromBase64, toBase64} from './keyname.js';

// replay gives the changes of a range, {key, range_end} in base64, since the revision from or the last compaction, and
// continues with new ones. heard gets a change and the first revision; ready the latter, when no older change is to come.
export function replay(range, from, heard, ready, failed) {
  let inner = null;
  const socket = stream(
    'watch',
    {create_request: {...range, start_revision: String(from)}},
    m => {
      if (m.canceled) {
        socket.close();
        if (m.compact_revision) inner = replay(range, Number(m.compact_revision), heard, ready, failed);
        else failed(m.cancel_reason);
        return;
      }
      if (m.created) socket.send({progress_request: {}});
      for (const e of m.events ?? []) heard(e, from);
      if (!m.created && !m.events) ready(from);
    },
    failed,
  );
  return {
    close() {
      socket.close();
      inner?.close();
    },
  };
}

// oldestRevision finds the first revision at which keys with a prefix can still be read.
export function oldestRevision(prefix) {
  return new Promise((resolve, reject) => {
    const socket = stream(
      'watch',
      {
        create_request: {
          key: toBase64(prefix || '\0'),
          range_end: toBase64(after(prefix)),
          start_revision: '1',
          filters: ['NOPUT', 'NODELETE'],
        },
      },
      m => {
        if (m.created && !m.canceled) return socket.send({progress_request: {}});
        socket.close();
        if (m.canceled && !m.compact_revision) reject(new Error(m.cancel_reason));
        else resolve(Number(m.compact_revision ?? 1));
      },
      why => reject(new Error(why)),
    );
  });
}

// firstOf names the first keys with a prefix, as of a revision.
export async function firstOf(prefix, revision, limit) {
  const r = await call('kv/range', {
    key: toBase64(prefix || '\0'),
    range_end: toBase64(after(prefix)),
    limit: String(limit),
    keys_only: true,
    revision: String(revision),
  });
  return {
    keys: (r.kvs ?? []).map(kv => fromBase64(kv.key)),
    count: Number(r.count ?? 0),
    revision: Number(r.header.revision),
  };
}
