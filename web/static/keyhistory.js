// The changes of a key with their differences, and how to put a value back.
import {call, decode} from './api.js';
import {put} from './changes.js';
import {difference} from './difference.js';
import {fromBytes, toBase64} from './keyname.js';
import {isObject, readOnlyText} from './kubernetesobjects.js';
import {replay} from './time.js';
import {timeOf} from './timeline.js';
import {dialog, h, notice, show, showResult} from './ui.js';

const listed = 1000; // changes
const kept = 32e6; // characters of values in memory

// history shows the changes of a key in an element, the newest first. panel has {writable(), current(), told,
// changed(revision)}: whether the key may be written, how it is now, where messages go, and what to call after a
// change. It returns a function that ends it.
export function history(into, key, panel) {
  const list = h('ol', {class: 'history'});
  const head = h('p', {class: 'hint', role: 'status'}, 'Loading the history.');
  const gap = h('div');
  let changes = [];
  let dropped = 0;
  let held = 0;
  let spent = 0;
  let complete = false;
  let timer;
  let oldest = 1;

  const heard = e => {
    const revision = Number(e.kv.mod_revision);
    if (changes.at(-1)?.revision >= revision) return;
    changes.push({
      revision,
      gone: e.type === 'DELETE',
      created: e.kv.create_revision === e.kv.mod_revision,
      version: e.kv.version,
      value: e.kv.value ?? '',
    });
    held += (e.kv.value ?? '').length;
    for (; held > kept && spent < changes.length - 1; spent++) {
      // it is read again when it is wanted
      held -= changes[spent].value?.length ?? 0;
      changes[spent].value = null;
    }
    if (changes.length > 2 * listed) {
      dropped += changes.length - listed;
      spent = Math.max(0, spent - (changes.length - listed));
      changes = changes.slice(-listed);
    }
    if (complete) timer ??= setTimeout(draw, 250);
  };

  // valueOf is the value behind a change, null where there was no key.
  const valueOf = async c => {
    if (!c || c.gone) return null;
    if (c.value !== null) return decode(c.value);
    return decode((await call('kv/range', {key: toBase64(key), revision: String(c.revision)})).kvs?.[0]?.value);
  };

  // restoreButton offers to write the value that a change has written or deleted.
  const restoreButton = async (c, value) => {
    const isCurrent = String(c.revision) === panel.current()?.mod_revision;
    if (!value || isCurrent || !panel.writable()) return null;
    if (await isObject(key, fromBytes(value))) return h('p', {class: 'hint'}, readOnlyText);
    return h('button', {type: 'button', onclick: () => putBack(value, c)}, c.gone ? 'Restore the deleted value' : 'Restore this value');
  };

  const item = (c, older) => {
    if (c.item) return c.item;
    const body = h('div');
    const written = c.created ? 'created' : 'changed';
    const what = c.gone ? 'deleted' : written;
    const open = async () => {
      if (body.firstChild || !c.item.firstChild.open) return;
      try {
        const [old, now] = await Promise.all([valueOf(older), valueOf(c)]);
        show(body, difference(old, now), await restoreButton(c, now ?? old));
      } catch (e) {
        show(body, notice('bad', e.message));
      }
    };
    c.item = h(
      'li',
      null,
      h(
        'details',
        {ontoggle: open},
        h('summary', null, 'Revision ' + c.revision + ': ' + what + (c.gone ? '' : ', version ' + c.version), timeOf(c.revision, ' ')),
        body,
      ),
    );
    return c.item;
  };

  const draw = () => {
    timer = undefined;
    const some = changes.slice(-listed);
    const left = dropped + changes.length - some.length;
    show(
      head,
      !changes.length
        ? 'No changes to this key in the history, which starts at revision ' + oldest + '.'
        : (left ? 'The newest ' + some.length + ' of ' + (left + some.length) + ' changes' : 'All changes') +
            ' since revision ' +
            oldest +
            (oldest > 1 ? '; earlier revisions are compacted.' : '.'),
    );
    // A change that is not in memory is read at the revision before the next one.
    const items = some.map((c, i) => item(c, some[i - 1] ?? (left ? {revision: c.revision - 1, value: null} : null)));
    if (!list.firstChild && items.length) items.at(-1).firstChild.open = true;
    for (const i of items) if (!i.isConnected) list.prepend(i); // the others stay as they are, open or not
    while (list.childElementCount > items.length) list.lastChild.remove();
  };

  const putBack = async (value, c) => {
    const now = panel.current();
    const sure = await dialog(now ? 'Restore the value of revision ' + c.revision : 'Restore the deleted key', close =>
      h(
        'div',
        null,
        difference(now && decode(now.value), value),
        h(
          'p',
          null,
          now?.lease ? 'The key keeps its current lease.' : 'The key is written without a lease.',
          ' Nothing is written if it changes meanwhile.',
        ),
        h(
          'div',
          {class: 'dialog-actions'},
          h('button', {type: 'button', class: 'primary', onclick: () => close(true)}, 'Restore'),
          h('button', {type: 'button', class: 'quiet', onclick: () => close(null)}, 'Cancel'),
        ),
      ),
    );
    if (!sure) return;
    try {
      const r = await put(key, value, now);
      showResult(
        panel.told,
        r.done
          ? notice('good', 'Restored at revision ' + r.revision + '. The previous value is in the history.')
          : notice(
              'warn',
              'Another client changed this key. Nothing was written: review the newest change and try again.',
            ),
      );
      panel.changed(r.revision);
    } catch (e) {
      showResult(panel.told, notice('bad', e.message));
    }
  };

  // addOldest reads how the key was at the oldest revision, which may be of an older change.
  const addOldest = async at => {
    const kv = (await call('kv/range', {key: toBase64(key), revision: String(at)})).kvs?.[0];
    if (!kv || kv.mod_revision === String(changes[0]?.revision)) return;
    changes.unshift({
      revision: Number(kv.mod_revision),
      created: kv.create_revision === kv.mod_revision,
      version: kv.version,
      value: kv.value ?? '',
    });
  };

  const ready = async at => {
    if (complete) return;
    complete = true;
    oldest = at;
    try {
      if (at > 1 && !dropped) await addOldest(at);
    } catch (e) {
      show(gap, notice('warn', `The history is incomplete: cannot read the key at revision ${at}: ${e.message}`));
    }
    draw();
  };
  show(into, gap, head, list);
  const failed = why => show(gap, notice('warn', `The history is no longer updated: ${why}. Open it again to see newer changes.`));
  const socket = replay({key: toBase64(key)}, 1, heard, ready, failed);
  return () => {
    clearTimeout(timer);
    socket.close();
  };
}
