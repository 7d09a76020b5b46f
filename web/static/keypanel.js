// One key: its value as it changes, its revisions and lease, and what may be done with it.
import {call, decode} from './api.js';
import {isLeaseGone, leaseText, put, remove} from './changes.js';
import {follow} from './follow.js';
import {icon} from './icons.js';
import {openDrafts} from './keydrafts.js';
import {valueEditor} from './keyedit.js';
import {history} from './keyhistory.js';
import {fromBase64, spell, toBase64} from './keyname.js';
import {valueView} from './keyvalue.js';
import {isObject, readOnlyText} from './kubernetesobjects.js';
import {refresh} from './refresh.js';
import {revisionAndTime, timeOf} from './timeline.js';
import {bytes, h, notice, show, showResult} from './ui.js';

// openKey shows a key in an element, as of a revision or, for 0, as it is. place has {rights,
// past, mark(past), close()}: past tells whether its history is open. It returns a function that ends it.
export function openKey(into, key, revision, place) {
  const {rights} = place;
  const value = valueView();
  const abort = new AbortController();
  const told = h('div', {'aria-live': 'polite'});
  const live = h('span', {class: 'live', role: 'status'});
  const facts = h('dl', {class: 'key-facts'});
  const actions = h('div', {class: 'row'});
  const work = h('div');
  const leaseState = h('span');
  const title = h('h2', {class: 'key', tabindex: -1}, spell(key));
  let kv = null;
  let data;
  let readAt = -1; // the revision as of which kv is known
  let checked = null; // the kv for which readOnly was determined
  let readOnly = false;
  let editor = null;
  let own = 0; // the revision of this panel's last write
  let gone = false;
  let unfollow = null;
  let closeHistory = () => {};

  const writable = () => !revision && !readOnly && rights.may('WRITE', key);
  const button = (text, act, kind) => h('button', {type: 'button', class: kind, onclick: act}, text);
  const page = refresh({signal: abort.signal, interval: 2000, load: read, draw: loaded, stale: () => show(live)});

  // take accepts the key as of a revision, unless a later state is known. It decodes a value only if it is another.
  function take(next, at) {
    if (at < readAt) return;
    if (next && (!kv || next.value !== kv.value)) data = decode(next.value);
    kv = next;
    readAt = at;
  }

  function draw() {
    if (abort.signal.aborted) return;
    show(
      facts,
      kv && [
        fact('Size', bytes(data.length)),
        fact('Version', kv.version),
        fact('Modified at', 'revision ' + kv.mod_revision, timeOf(kv.mod_revision, '')),
        fact('Created at', 'revision ' + kv.create_revision, timeOf(kv.create_revision, '')),
        kv.lease && fact('Lease', leaseText(kv.lease), ' ', leaseState),
      ],
    );
    if (editor || readAt < 0) return;
    show(
      actions,
      kv && writable() && button([icon('edit'), 'Edit'], edit, 'primary'),
      button(place.past ? [icon('file'), 'Value'] : [icon('history'), 'History'], () => turn(!place.past)),
      kv && writable() && button([icon('trash'), 'Delete'], erase, 'bad'),
      kv && readOnly && h('span', {class: 'hint'}, readOnlyText),
    );
    if (place.past) return;
    if (kv) {
      value.set(data);
      if (work.firstChild !== value.box) show(work, value.box);
    } else {
      show(
        work,
        h(
          'p',
          {class: 'empty'},
          revision
            ? 'The key did not exist at revision ' + revision + '.'
            : 'The key does not exist. Its history may contain earlier values.',
        ),
      );
    }
  }

  // edit resumes the unsaved edit of this key, or starts one.
  function edit() {
    if (place.past) turn(false);
    const drafts = openDrafts();
    editor = drafts.get(key) ?? valueEditor(drafts, key, kv);
    editor.onClose = savedAt => {
      editor = null;
      show(told, savedAt && notice('good', 'Saved at revision ' + savedAt + '.'));
      show(work);
      title.focus({preventScroll: true});
      reread(savedAt).then(draw);
    };
    show(told, editor.modified() && notice('info', 'These are your unsaved changes.'));
    show(actions);
    show(work, editor.form);
    work.querySelector('textarea').focus();
  }

  async function erase() {
    const old = kv;
    try {
      const r = await remove(key, old);
      if (!r.done) {
        show(told, notice('warn', 'Another client changed this key. Nothing was deleted.'));
        return page.now();
      }
      own = r.revision;
      take(null, r.revision);
      draw();
      const back = button('Undo', () => undo(old));
      show(told, notice('good', 'Deleted at revision ' + r.revision + '. ', back));
      back.focus();
    } catch (e) {
      showResult(told, notice('bad', e.message));
    }
  }

  // undo restores a deleted key with its lease. Without it, a lock or registration would never expire.
  async function undo(old) {
    try {
      const result = await put(key, decode(old.value), null, old.lease);
      if (result.done) showResult(told, notice('good', old.lease ? 'Restored the key with its lease.' : 'Restored the key.'));
      else showResult(told, notice('warn', 'The key has been recreated. Nothing was written.'));
      await reread(result.revision);
    } catch (e) {
      showResult(told, notice('bad', isLeaseGone(e) ? 'The key was not restored, because its lease has expired or was revoked.' : e.message));
    }
  }

  function turn(past) {
    place.past = past;
    place.mark(past);
    closeHistory();
    closeHistory = () => {};
    show(told);
    show(work);
    if (past) closeHistory = history(work, key, {writable, current: () => kv, told, changed: reread});
    draw();
  }

  function changed(events, at) {
    const event = events.at(-1);
    if (event) {
      const writtenAt = Number(event.kv.mod_revision);
      take(event.gone ? null : event.kv, writtenAt);
      if (writtenAt > own) announce(event);
      gone = event.gone;
      draw();
    }
    show(live, 'Live, revision ' + at);
  }

  // announce tells of another client's change, if it is not evident.
  function announce(event) {
    if (editor) {
      show(told, notice('warn', `Another client ${event.gone ? 'deleted' : 'changed'} this key while you were editing.`));
    } else if (event.gone) {
      show(told, notice('warn', 'The key was deleted at ', revisionAndTime(event.kv.mod_revision), '. Its value is in the history.'));
    } else if (gone) {
      show(told);
    }
  }

  // reread shows the key after a write of this panel. writtenAt is its revision, unless nothing was written.
  function reread(writtenAt) {
    own = writtenAt ?? own;
    return page.now();
  }

  async function readLease(lease, signal) {
    const {TTL = 0, grantedTTL} = await call('lease/timetolive', {ID: lease}, {signal});
    return Number(TTL) < 0 ? 'expired' : `expires in ${TTL} s (TTL ${grantedTTL} s) unless renewed`;
  }

  // readKey reads the value only if it has changed. A watch delivers changes sooner, but is silent without a quorum.
  async function readKey(signal) {
    const request = {key: toBase64(key), revision: String(revision)};
    const known = kv;
    const response = await call('kv/range', {...request, keys_only: known !== null}, {signal});
    const found = response.kvs?.[0] ?? null;
    if (!known || !found) return {found, at: Number(response.header.revision)};
    if (found.mod_revision === known.mod_revision) return {found: known, at: Number(response.header.revision)};

    const complete = await call('kv/range', request, {signal});
    return {found: complete.kvs?.[0] ?? null, at: Number(complete.header.revision)};
  }

  // read resolves to null if the user may not read the key.
  async function read(signal) {
    try {
      const {found, at} = await readKey(signal);
      const isChecked = found !== null && found === checked;
      const object = isChecked ? readOnly : found !== null && (await isObject(key, fromBase64(found.value), signal));
      const lease = found?.lease && !revision ? await readLease(found.lease, signal).catch(() => 'TTL unknown') : '';
      return {found, at, object, lease};
    } catch (error) {
      if (error.denied) return null;
      throw error;
    }
  }

  function loaded(state) {
    if (!state) return lost('You do not have permission to read this key.');

    const isFirst = readAt < 0;
    const isNews = isFirst || state.found !== kv || state.object !== readOnly;
    take(state.found, state.at);
    checked = state.found;
    readOnly = state.object;
    leaseState.textContent = state.lease;
    if (isNews) draw();
    if (isFirst && place.past && !editor) turn(true); // what the history offers depends on the current value

    if (revision) show(live, 'As of revision ' + revision);
    else if (!unfollow) watch();
    else if (!live.firstChild) show(live, 'Live');
  }

  function watch() {
    unfollow = follow({
      key,
      since: readAt + 1,
      changes: changed,
      again: why => {
        unfollow = null; // until the next refresh
        show(live, why + ' Reloading.');
      },
      state: (kind, text) => {
        if (kind === 'denied') lost(text);
        else show(live, text);
      },
    });
  }

  // lost hides what the user may not see any more.
  function lost(text) {
    abort.abort();
    unfollow?.();
    kv = null;
    closeHistory();
    show(live);
    show(facts);
    show(actions);
    if (!editor) show(work);
    show(told, notice('bad', text));
  }

  show(into, panelHeader(place.close, title, live), page.status, facts, actions, told, work);
  if (!revision && openDrafts().has(key)) edit();
  return () => {
    if (editor) editor.onClose = () => {};
    abort.abort();
    unfollow?.();
    closeHistory();
  };
}

const fact = (name, ...text) => h('div', null, h('dt', null, name), h('dd', null, text));

// panelHeader is the first line of a panel, with a button that calls close.
export const panelHeader = (close, ...content) =>
  h(
    'div',
    {class: 'key-panel-header'},
    content,
    h('button', {type: 'button', class: 'quiet small', 'aria-label': 'Close', title: 'Close', onclick: close}, icon('close')),
  );
