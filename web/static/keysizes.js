// The number of keys and the size of each child of a directory, as `conclave tree` counts them: a key's size is its
// name plus its value. The API does not report sizes, so the page reads all values, and keeps only the sums.
import {follow} from './follow.js';
import {after, spell, word} from './keyname.js';
import {childOf, keysAt} from './keytree.js';
import {firstOf} from './time.js';
import {bytes, command, countOf, h, notice, number, show, table} from './ui.js';

const listed = 100; // children
const redraw = 250; // milliseconds

const byName = (a, b) => (a.key < b.key ? -1 : 1);
const orders = {
  Name: byName,
  Keys: (a, b) => b.keys - a.keys || byName(a, b),
  Size: (a, b) => b.size - a.size || byName(a, b),
};

const size = n => h('span', {title: countOf(n, 'byte')}, bytes(n));

// keySizes shows the sizes in an element. place has {base, prefix, separator, revision, link(params)}. It returns
// a function that ends it.
export function keySizes(into, place) {
  let end;
  const refresh = () => {
    end?.();
    end = readSizes(into, place, refresh);
  };
  refresh();
  return () => end();
}

// readSizes reads the sizes once. That is expensive, so after a change it only offers to refresh them.
function readSizes(into, place, refresh) {
  const closed = new AbortController();
  const summary = h('span', {role: 'status'}, 'Reading.');
  const progress = h('progress', {'aria-label': 'Keys read'});
  const result = h('div', {class: 'key-sizes'});
  const total = {keys: 0, size: 0, children: 0};
  const outdated = h('div');
  let rows = [];
  let unfollow = () => {};

  const first = order => rows.toSorted(orders[order]).slice(0, listed);

  // Keys arrive in order, so only the last child can still grow. The others are kept if any order lists them.
  function add({name, value = ''}) {
    const start = name.slice(0, place.prefix.length + 1); // the first level of /a/b is /a/, not /
    const {key, dir} = childOf(name, null, start, place.separator);
    if (rows.at(-1)?.key !== key) {
      if (rows.length >= 20 * listed) rows = [...new Set(Object.keys(orders).flatMap(first))];
      rows.push({key, dir, keys: 0, size: 0});
      total.children++;
    }
    const length = name.length + Math.floor(value.replace(/=+$/, '').length * 0.75); // of base64
    for (const sum of [total, rows.at(-1)]) {
      sum.keys++;
      sum.size += length;
    }
  }

  function draw(order) {
    const sort = name => {
      draw(name);
      result.querySelector('[aria-pressed=true]').focus();
    };
    const tab = name => h('button', {type: 'button', 'aria-pressed': String(name === order), onclick: () => sort(name)}, name);
    const cells = row => [
      h(
        'a',
        {class: 'key', href: place.link(row.dir ? {prefix: row.key, report: 'sizes'} : {key: row.key})},
        spell(row.key.slice(place.base.length) || row.key),
      ),
      number(row.keys),
      [size(row.size), h('progress', {value: row.size / total.size, 'aria-hidden': 'true'})],
    ];
    show(
      result,
      h('div', {class: 'row hint'}, 'Sort by', h('div', {class: 'value-forms', role: 'group', 'aria-label': 'Sort by'}, Object.keys(orders).map(tab))),
      table(Object.keys(orders), first(order).map(cells), 'There are no keys.'),
      total.children > listed && h('p', {class: 'hint'}, `The first ${listed} of ${number(total.children)} entries.`),
    );
  }

  function watchFrom(since) {
    const changed = () => {
      unfollow();
      show(outdated, notice('warn', 'Keys may have changed since these sizes were read. ', h('button', {type: 'button', class: 'quiet small', onclick: refresh}, 'Refresh')));
    };
    unfollow = follow({
      key: place.prefix,
      end: after(place.prefix),
      since,
      changes: events => events.length > 0 && changed(),
      again: changed,
      state: (kind, text) => {
        if (kind === 'denied') show(into, notice('bad', text));
        if (kind === 'lost') changed();
      },
    });
  }

  async function read() {
    let drawn = -Infinity;
    const counted = left => {
      progress.value = total.keys / (total.keys + left || 1);
      if (performance.now() - drawn < redraw) return;
      drawn = performance.now();
      show(summary, `Reading: ${number(total.keys)} of ${countOf(total.keys + left, 'key')}`);
    };
    try {
      const current = !place.revision && (await firstOf(place.prefix, 0, 1));
      for await (const kv of keysAt(place.prefix, place.revision, {signal: closed.signal, counted})) add(kv);
      show(summary, size(total.size), ' in ', countOf(total.keys, 'key'));
      draw('Size');
      if (current && !closed.signal.aborted) watchFrom(current.revision + 1);
    } catch (error) {
      show(summary);
      show(result, notice('bad', 'Cannot read the sizes: ' + error.message));
    }
    progress.hidden = true;
  }

  const prefix = word(place.prefix);
  show(
    into,
    h('p', {class: 'row'}, summary, progress),
    outdated,
    result,
    h('p', {class: 'hint'}, 'A key’s size is its name plus its value. To see the size of the history as well, run:'),
    command('conclave tree --sort-by size' + (place.prefix && (place.prefix.startsWith('-') ? ' -- ' : ' ') + (prefix ?? place.prefix))),
  );
  read();
  return () => {
    closed.abort();
    unfollow();
  };
}
