// The children of a directory as a list that grows as one scrolls, and follows what changes.
import {follow} from './follow.js';
import {icon} from './icons.js';
import {after, spell} from './keyname.js';
import {previewLoader} from './keypreview.js';
import {children, childOf, counts} from './keytree.js';
import {refresh} from './refresh.js';
import {revisionAndTime} from './timeline.js';
import {countOf, h, notice, number, painted, show} from './ui.js';

const first = 40; // rows of the first page
const page = 200; // rows of other pages
const most = 3000; // rows of a list
const calm = 30000; // milliseconds without a watch after too many changes
const interval = 3000; // milliseconds between reads
const noLonger = 'You no longer have permission to read these keys.';

// keyLink returns the link that opens a key in the panel.
export function keyLink(place, key, name) {
  const onclick = event => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    place.open(key);
  };
  return h('a', {class: 'key', href: place.link({key}), onclick}, icon('file'), h('span', null, name));
}

// markSelected marks the row of the open key.
export function markSelected(rows, key) {
  for (const row of rows) {
    if (!row.dir && row.key === key) row.item.firstChild.setAttribute('aria-current', 'true');
    else row.item.firstChild.removeAttribute('aria-current');
  }
}

// moveFocus handles the arrow keys in a list.
export function moveFocus(event) {
  const item = event.target.closest('li');
  const next = {ArrowDown: item?.nextElementSibling, ArrowUp: item?.previousElementSibling}[event.key];
  if (!next) return;
  event.preventDefault();
  next.firstChild.focus();
}

// keyList shows what place says: {base, prefix, separator, from, revision, previews, link(params), selected(),
// open(key), alone(dir), told(state), counted(count), denied(why)}. alone gets the only directory that there is, and
// tells whether it descends into it. denied gets a reason only if keys were shown before. keyList returns {box, end(), mark()}.
export function keyList(place) {
  const abort = new AbortController();
  const previews = previewLoader({enabled: place.previews, revision: place.revision, signal: abort.signal});
  const list = h('ul', {class: 'keys', 'aria-label': 'Keys', onkeydown: moveFocus});
  const foot = h('div', {class: 'list-footer'});
  const box = h('div', {class: 'keylist'}, previews.status, list, foot);
  const q = {base: place.base, prefix: place.prefix, separator: place.separator, revision: place.revision};
  let rows = [];
  let next = null;
  let at = 0;
  let busy = false;
  let ended = false;
  let unfollow = () => {};
  let dirty = new Set();
  let counting = false;
  let refreshing = false;
  let withdrawn = false; // the list has stopped saying that it is live
  let outdated = false; // no watch keeps the rows current
  let calmUntil = 0;

  function draw(row) {
    const name = spell(row.key.slice(q.base.length)) || `(the key ${spell(q.base)} itself)`;
    if (row.dir) {
      row.note = h('span', {class: 'note'});
      row.item = h(
        'li',
        null,
        h('a', {class: 'key dir', href: place.link({prefix: row.key})}, icon('folder'), h('span', null, name)),
        row.note,
      );
    } else {
      row.preview = previews.add(row.key);
      row.note = h('span', {class: 'note revision'}, revisionAndTime(row.kv.mod_revision));
      row.item = h('li', null, keyLink(place, row.key, name), row.preview, row.note);
    }
    return row.item;
  }

  // count writes how many keys are in directories, which takes one call for all.
  async function count(dirs) {
    const n = await counts(
      dirs.map(r => r.key),
      q.revision,
      abort.signal,
    );
    dirs.forEach((row, i) => {
      row.note.textContent = countOf(n[i], 'key');
      if (n[i] === 0) drop(row);
    });
    if (!rows.length) finish();
  }

  function drop(row) {
    rows = rows.filter(r => r !== row);
    row.item.remove();
  }

  function insert(row) {
    let i = rows.findIndex(r => r.key > row.key);
    if (i < 0) i = rows.length;
    list.insertBefore(draw(row), rows[i]?.item ?? null);
    rows.splice(i, 0, row);
  }

  // flash marks rows. It has the page laid out once, however many there are.
  function flash(some) {
    for (const row of some) row.item.classList.remove('changed');
    void list.offsetWidth; // so that the animation begins again
    for (const row of some) row.item.classList.add('changed');
  }

  // shorten keeps a list that grows by what is written as long as one that was read.
  function shorten() {
    if (rows.length <= most + page) return;
    const rest = rows.splice(most);
    next = rest[0].key;
    for (const row of rest) row.item.remove();
    listen();
  }

  function changes(events, revision) {
    const touched = new Set();
    const before = rows.length;
    for (const e of events) {
      const child = childOf(e.key, e.kv, q.base, q.separator);
      let row = rows.find(r => r.key === child.key && r.dir === child.dir);
      if (!row && !e.gone) insert((row = child));
      if (!row) continue;
      if (row.dir) dirty.add(row);
      else if (e.gone) drop(row);
      else {
        show(row.note, revisionAndTime(e.kv.mod_revision));
        previews.update(row.preview, e.kv);
      }
      touched.add(row);
    }
    at = Math.max(at, revision);
    if (events.length) {
      flash(touched);
      shorten();
      if (rows.length !== before) finish();
      recount();
    }
    place.told('Live, revision ' + number(revision));
  }

  // recount recounts the directories that have changed, one call at a time.
  async function recount() {
    if (counting) return;
    counting = true;
    try {
      const dirs = [...dirty].filter(r => r.item.isConnected);
      dirty = new Set();
      await count(dirs);
      place.counted((await counts([q.prefix], 0, abort.signal))[0]);
    } catch {
      /* keepCurrent says what is wrong */
    }
    counting = false;
    if (dirty.size && !ended) recount();
  }

  function listen() {
    unfollow();
    if (q.revision || ended) return;
    outdated = performance.now() < calmUntil;
    if (outdated) return;
    unfollow = follow({
      key: place.from,
      end: next ?? after(q.prefix),
      since: at + 1,
      changes,
      state: (kind, text) => {
        if (kind === 'denied') lost(text);
        else place.told(text);
      },
      again: why => {
        place.told(why + ' The list is refreshed every ' + interval / 1000 + ' seconds.');
        calmUntil = performance.now() + calm;
        outdated = true;
      },
    });
  }

  function lost(text) {
    end();
    show(box);
    place.denied(text);
  }

  function finish() {
    if (next === null) {
      show(
        foot,
        !rows.length &&
          h(
            'p',
            {class: 'empty'},
            q.prefix ? 'No keys with the prefix ' + spell(q.prefix) + '.' : 'There are no keys yet.',
          ),
      );
    } else if (rows.length >= most) {
      show(
        foot,
        h('a', {href: place.link({prefix: q.prefix, from: next})}, 'Continue after ' + spell(rows.at(-1).key)),
      );
    } else {
      show(foot, h('button', {type: 'button', onclick: more}, 'More'));
    }
  }

  // take notes how far a result of children reaches, and returns its rows.
  function take(result, from) {
    next = result.next;
    at = at || result.revision;
    if (from === q.prefix) place.counted(result.count);
    return result.rows;
  }

  async function more() {
    if (busy || ended) return;
    busy = true;
    seen.unobserve(foot);
    try {
      const from = next ?? place.from;
      const some = take(await children({...q, from, want: rows.length ? page : first, signal: abort.signal}), from);
      if (!rows.length && some.length === 1 && some[0].dir && next === null && place.alone(some[0].key)) return;
      rows.push(...some);
      list.append(...some.map(draw));
      finish();
      mark();
      await painted();
      listen();
      keepCurrent();
      const dirs = some.filter(r => r.dir);
      if (dirs.length) await count(dirs);
      if (!ended) seen.observe(foot); // which tells at once whether the end of the list is near
    } catch (e) {
      if (e.denied) lost(at ? noLonger : '');
      else if (q.revision && e.code === 11)
        show(
          foot,
          notice(
            'warn',
            'Revision ' +
              q.revision +
              ' is not available: it is compacted or in the future. Select Revisions to see the available range.',
          ),
        );
      else if (e.name !== 'AbortError')
        show(foot, notice('bad', e.message), h('button', {type: 'button', onclick: more}, 'Try again'));
    }
    busy = false;
  }

  // keepCurrent polls what the watch does not tell: changes in the number of keys beyond the rows, and the loss of the quorum.
  function keepCurrent() {
    if (refreshing || q.revision) return;
    refreshing = true;
    box.prepend(refresh({signal: abort.signal, interval, load: readAgain, draw: redraw, stale: withdraw}).status);
  }

  // readAgain resolves to {total, result}, with a result of children if the rows are outdated, or to null without permission.
  async function readAgain(signal) {
    try {
      const want = Math.max(page, Math.min(rows.length, 500));
      const result = outdated && (await children({...q, from: place.from, want, signal}));
      const [total] = await counts([q.prefix], 0, signal);
      return {total, result};
    } catch (e) {
      if (e.denied) return null;
      throw e;
    }
  }

  function withdraw() {
    withdrawn = true;
    place.told('');
  }

  function redraw(state) {
    if (!state) return lost(noLonger);
    if (withdrawn && !outdated) listen(); // the new watch says when it is live
    withdrawn = false;
    if (state.result && !busy) replaceRows(state.result);
    place.counted(state.total);
  }

  // replaceRows keeps the keyboard where it is.
  function replaceRows(result) {
    const focused = rows.find(r => r.item.contains(document.activeElement))?.key;
    at = 0;
    rows = take(result, place.from);
    previews.clear();
    show(list, rows.map(draw));
    rows.find(r => r.key === focused)?.item.firstChild.focus();
    finish();
    mark();

    dirty = new Set(rows.filter(r => r.dir));
    recount();
    listen();
  }

  function mark() {
    markSelected(rows, place.selected());
  }

  const seen = new IntersectionObserver(
    e => {
      if (e.at(-1).isIntersecting && next !== null && rows.length < most) more();
    },
    {rootMargin: '600px'},
  );
  function end() {
    ended = true;
    abort.abort();
    unfollow();
    seen.disconnect();
  }
  show(foot, h('p', {class: 'empty', role: 'status'}, 'Loading.'));
  more();
  return {box, end, mark};
}
