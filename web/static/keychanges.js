// The newest changes under a prefix. A watch only runs forward, so the page replays ever longer periods of the
// history, each before the last one, until it has enough changes. Then it follows the new ones.
import {follow} from './follow.js';
import {after, fromBase64, spell, toBase64} from './keyname.js';
import {firstOf, replay} from './time.js';
import {revisionAndTime} from './timeline.js';
import {badge, h, notice, show} from './ui.js';

const listed = 100; // changes
const retry = 3000; // milliseconds

// changeOf leaves out the value, which may be large.
const changeOf = (kv, gone) => ({
  key: fromBase64(kv.key),
  revision: Number(kv.mod_revision),
  what: gone ? 'deleted' : kv.create_revision === kv.mod_revision ? 'created' : 'changed',
});

// keyChanges shows the changes in an element. place has {base, prefix, link(params)}. It returns a function that ends it.
export function keyChanges(into, place) {
  const head = h('div', {role: 'status'}, h('p', {class: 'hint'}, 'Loading the changes.'));
  const list = h('ol', {class: 'history key-changes', 'aria-label': 'Changes'});
  const range = {key: toBase64(place.prefix || '\0'), range_end: toBase64(after(place.prefix))};
  let stop = () => {};
  let ended = false;

  // between resolves to the last changes from one revision to another, and to the first revision that it could read.
  const between = (from, to) =>
    new Promise((resolve, reject) => {
      const found = [];
      const done = oldest => {
        socket.close();
        resolve({found, oldest});
      };
      const heard = (e, oldest) => {
        if (Number(e.kv.mod_revision) > to) done(oldest);
        else if (found.push(changeOf(e.kv, e.type === 'DELETE')) > listed) found.shift();
      };
      const socket = replay(range, from, heard, done, why => reject(new Error(why)));
      stop = () => socket.close();
    });

  const item = ({key, revision, what}) =>
    h(
      'li',
      null,
      badge({created: 'good', changed: 'accent', deleted: 'bad'}[what], what),
      h('a', {class: 'key', href: place.link({key, past: true})}, spell(key.slice(place.base.length) || key)),
      h('span', {class: 'hint'}, revisionAndTime(revision)),
    );

  function add(changes, oldest) {
    list.prepend(...changes.slice(-listed).map(item).reverse());
    while (list.childElementCount > listed) list.lastChild.remove();
    const since = oldest > 1 ? [' since ', revisionAndTime(oldest), '; earlier revisions are compacted.'] : ' since revision 1.';
    const text = list.childElementCount === listed ? `The newest ${listed} changes.` : [list.firstChild ? 'All changes' : 'No changes', since];
    show(head, h('p', {class: 'hint'}, text));
  }

  async function load() {
    const {revision} = await firstOf(place.prefix, 0, 1);
    let changes = [];
    let oldest = revision + 1;
    for (let span = listed, from = oldest; !ended && changes.length < listed && oldest === from && from > 1; span *= 4) {
      from = Math.max(1, oldest - span);
      const earlier = await between(from, oldest - 1);
      changes = [...earlier.found, ...changes];
      oldest = earlier.oldest;
    }
    if (ended) return;
    show(list);
    add(changes, oldest);
    stop = follow({
      key: place.prefix,
      end: after(place.prefix),
      since: revision + 1,
      changes: events => add(events.map(e => changeOf(e.kv, e.gone)), oldest),
      state: (kind, text) => {
        if (kind === 'denied') show(list);
        if (kind === 'live') add([], oldest);
        else show(head, notice('warn', text));
      },
      again: why => {
        show(head, h('p', {class: 'hint'}, why + ' Reloading.'));
        setTimeout(start, retry);
      },
    });
  }

  const start = () => ended || load().catch(error => show(head, notice('bad', 'Cannot read the changes: ' + error.message)));
  show(into, head, list);
  start();
  return () => {
    ended = true;
    stop();
  };
}
