// Follows changes to keys with a watch on the member's WebSocket, and reports its state. After a lost connection
// it resumes after the last revision seen. After a compaction, or when changes arrive faster than the page can
// show them, it has the caller reload.
import {onSilence} from './alive.js';
import {stream} from './api.js';
import {fromBase64, toBase64} from './keyname.js';

const pause = 250, crowd = 1000, heavy = 8e6; // milliseconds between updates; events, and characters of values, in one that are too many

// follow watches [key, end), or the one key without end, from the revision since on.
//   changes(events, revision) gets what changed, at most four times a second: {key, gone, kv}.
//   again(why) is called when what is shown has to be read again; follow has ended then.
//   state(kind, text) tells how it stands: 'live', 'lost' or 'denied'.
// It returns a function that ends it.
export function follow({key, end, since, changes, again, state}) {
  let socket, timer, retry, ended = false, events = [], size = 0, at = since - 1, failures = 0;
  const stopped = new AbortController();
  const stop = () => { ended = true; stopped.abort(); clearTimeout(timer); clearTimeout(retry); socket?.close(); };
  const flush = () => {
    timer = undefined;
    const some = events;
    events = [];
    const much = size > heavy && some.length > 1;
    size = 0;
    if (much || some.length > crowd) {
      stop();
      again('Changes are arriving too fast to show individually.');
    } else if (!ended) {
      changes(some, at);
    }
  };
  const canceled = m => {
    stop();
    if (m.compact_revision) again('The history was compacted before this page could read it.');
    else if (/permission denied/i.test(m.cancel_reason ?? '')) state('denied', 'You no longer have permission to read this.');
    else again(m.cancel_reason || 'The watch was canceled.');
  };
  const heard = m => {
    if (m.canceled) return canceled(m);
    failures = 0;
    for (const e of m.events ?? []) {
      events.push({key: fromBase64(e.kv.key), gone: e.type === 'DELETE', kv: e.kv});
      size += (e.kv.value ?? '').length;
    }
    if (!m.created) at = Math.max(at, Number(m.header.revision));
    if (m.created) state('live', 'Live');
    if (events.length || !m.created) timer ??= setTimeout(flush, pause);
  };
  const connect = () => {
    const create = {key: toBase64(key || '\0'), start_revision: String(at + 1), progress_notify: true};
    if (end) create.range_end = toBase64(end);
    socket = stream('watch', {create_request: create}, m => { if (!ended) heard(m); }, disconnected);
  };
  const disconnected = why => {
    if (ended) return;
    if (/permission denied|invalid auth token|user name is empty/i.test(why)) {
      stop();
      state('denied', 'You no longer have permission to read this: ' + why);
      return;
    }
    state('lost', 'Disconnected: ' + why + '. Reconnecting.');
    clearTimeout(retry);
    retry = setTimeout(connect, Math.min(500 * 2 ** failures++, 10000));
  };
  onSilence(() => {
    socket.close();
    disconnected('the member is not responding');
  }, stopped.signal);
  connect();
  return stop;
}
