// One key: its value as it changes, its revisions and lease, and what may be done with it.
import {call, decode} from './api.js';
import {put, remove} from './changes.js';
import {follow} from './follow.js';
import {icon} from './icons.js';
import {draftsOf} from './keydrafts.js';
import {valueEditor} from './keyedit.js';
import {history} from './keyhistory.js';
import {spell, toBase64} from './keyname.js';
import {valueView} from './keyvalue.js';
import {revisionAndTime, timeOf} from './timeline.js';
import {bytes, h, notice, show, showResult} from './ui.js';

// openKey shows a key in an element, as of a revision or, for 0, as it is. place has {session, rights,
// past, mark(past), close()}: past tells whether its history is open. It returns a function that ends it.
export function openKey(into, key, revision, place) {
  const {session, rights} = place;
  const value = valueView();
  const abort = new AbortController();
  const told = h('div', {'aria-live': 'polite'});
  const live = h('span', {class: 'live', role: 'status'});
  const facts = h('dl', {class: 'key-facts'});
  const actions = h('div', {class: 'row'});
  const work = h('div');
  const title = h('h2', {class: 'key', tabindex: -1}, spell(key));
  let kv = null;
  let data;
  let editor = null;
  let own = 0;
  let gone = false;
  let unfollow = () => {};
  let closeHistory = () => {};
  let ticking;

  const write = !revision && rights.may('WRITE', key);
  const button = (text, act, kind) => h('button', {type: 'button', class: kind, onclick: act}, text);
  const failed = e => {
    if (e.name !== 'AbortError') show(told, notice('bad', e.message));
  };

  // take decodes a value once, and only if it is another.
  function take(next) {
    if (next && (!kv || next.value !== kv.value || !data)) data = decode(next.value);
    kv = next;
  }

  function draw() {
    clearInterval(ticking);
    show(
      facts,
      kv && [
        fact('Size', bytes(data.length)),
        fact('Version', kv.version),
        fact('Modified at', 'revision ' + kv.mod_revision, timeOf(kv.mod_revision, '')),
        fact('Created at', 'revision ' + kv.create_revision, timeOf(kv.create_revision, '')),
        kv.lease && leaseFact(kv.lease),
      ],
    );
    if (editor) return;
    show(
      actions,
      kv && write && button([icon('edit'), 'Edit'], edit, 'primary'),
      button(place.past ? [icon('file'), 'Value'] : [icon('history'), 'History'], () => turn(!place.past)),
      kv && write && button([icon('trash'), 'Delete'], erase, 'bad'),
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

  function leaseFact(lease) {
    const left = h('span');
    const look = async () => {
      try {
        const r = await call('lease/timetolive', {ID: lease}, {signal: abort.signal});
        left.textContent =
          Number(r.TTL ?? 0) < 0
            ? 'expired'
            : 'expires in ' + (r.TTL ?? 0) + ' s (TTL ' + r.grantedTTL + ' s) unless renewed';
      } catch {
        left.textContent = 'TTL unknown';
      }
    };
    if (!revision) {
      look();
      ticking = setInterval(look, 2000);
    }
    return fact('Lease', [BigInt.asUintN(64, BigInt(lease)).toString(16), ' ', left]);
  }

  // edit resumes the unsaved edit of this key, or starts one.
  function edit() {
    if (place.past) turn(false);
    const drafts = draftsOf(session.user);
    editor = drafts.get(key) ?? valueEditor(drafts, key, kv);
    editor.onClose = savedAt => {
      editor = null;
      show(told, savedAt && notice('good', 'Saved at revision ' + savedAt + '.'));
      show(work);
      title.focus({preventScroll: true});
      load();
    };
    show(told, editor.modified() && notice('info', 'These are your unsaved changes.'));
    show(actions);
    show(work, editor.form);
    work.querySelector('textarea').focus();
  }

  async function erase() {
    const old = kv;
    try {
      const r = await remove(key, Number(old.mod_revision));
      if (!r.done) {
        show(told, notice('warn', 'Another client changed this key. Nothing was deleted.'));
        return load();
      }
      own = r.revision;
      kv = null;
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
      const result = await put(key, decode(old.value), 0, old.lease);
      if (result.done) showResult(told, notice('good', old.lease ? 'Restored the key with its lease.' : 'Restored the key.'));
      else showResult(told, notice('warn', 'The key has been recreated. Nothing was written.'));
      load();
    } catch (e) {
      const leaseGone = old.lease && e.code === 5; // NotFound
      showResult(told, notice('bad', leaseGone ? 'The key was not restored, because its lease has expired or was revoked.' : e.message));
    }
  }

  function turn(past) {
    place.past = past;
    place.mark(past);
    closeHistory();
    closeHistory = () => {};
    show(told);
    show(work);
    if (past) closeHistory = history(work, key, {write, current: () => kv, told, changed: load});
    draw();
  }

  function changed(events, at) {
    const e = events.at(-1);
    if (e) {
      take(e.gone ? null : e.kv);
      if (editor)
        show(
          told,
          notice(
            'warn',
            'Another client ' +
              (kv ? 'changed' : 'deleted') +
              ' this key while you were editing. Saving will show both values.',
          ),
        );
      else if (e.gone && Number(e.kv.mod_revision) !== own)
        show(
          told,
          notice('warn', 'The key was deleted at ', revisionAndTime(e.kv.mod_revision), '. Its value is in the history.'),
        );
      else if (gone && kv) show(told);
      gone = e.gone;
      draw();
    }
    show(live, 'Live, revision ' + at);
  }

  async function load() {
    unfollow();
    try {
      const r = await call('kv/range', {key: toBase64(key), revision: String(revision)}, {signal: abort.signal});
      take(r.kvs?.[0] ?? null);
      draw();
      if (revision) return show(live, 'As of revision ' + revision);
      unfollow = follow({
        key,
        since: Number(r.header.revision) + 1,
        changes: changed,
        again: why => {
          show(live, why + ' Reloading.');
          setTimeout(load, 1000);
        },
        state: (kind, text) => {
          if (kind === 'denied') lost(text);
          else show(live, text);
        },
      });
    } catch (e) {
      if (e.denied) lost('You do not have permission to read this key.');
      else failed(e);
    }
  }

  // lost hides what the user may not see any more.
  function lost(text) {
    kv = null;
    closeHistory();
    show(live);
    show(facts);
    show(actions);
    if (!editor) show(work);
    show(told, notice('bad', text));
  }

  show(into, panelHeader(place.close, title, live), facts, actions, told, work);
  if (!revision && draftsOf(session.user).has(key)) edit();
  else if (place.past) turn(true);
  load();
  return () => {
    if (editor) editor.onClose = () => {};
    abort.abort();
    unfollow();
    closeHistory();
    clearInterval(ticking);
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
