// Finds keys whose names contain a text. The API has no such filter, so the page reads the names, without values,
// one page at a time. A run stops at a number of matches, keys or bytes, and the user can continue it.
import {call} from './api.js';
import {keyLink, markSelected, moveFocus} from './keylist.js';
import {after, fromBase64, spell, spellPart, toBase64} from './keyname.js';
import {previewLoader} from './keypreview.js';
import {countOf, h, notice, number, show} from './ui.js';

const perRun = {matches: 200, keys: 1_000_000, bytes: 256 << 20};
const perPage = {firstKeys: 100, keys: 20000, bytes: 2 << 20};

// A range is {from, to}, without to itself. The end of all keys is '\0' in the API, and here a string that sorts last.
const endOfKeys = '\u0100';
const rangeEnd = end => (end === '\0' ? endOfKeys : end);

// readableRanges returns the parts of a prefix that the user may read, in order and without overlaps.
export function readableRanges(prefix, permissions) {
  const end = rangeEnd(after(prefix));
  let position = prefix || '\0';
  if (!permissions) return [{from: position, to: end}];
  const ranges = [];
  for (const permission of permissions.toSorted((a, b) => (a.key < b.key ? -1 : 1))) {
    const permitted = permission.end ? rangeEnd(permission.end) : permission.key + '\0';
    const from = permission.key > position ? permission.key : position;
    const to = permitted < end ? permitted : end;
    if (from >= to) continue;
    ranges.push({from, to});
    position = to;
  }
  return ranges;
}

// patternFor matches the bytes of a text, ignoring the case of ASCII letters.
function patternFor(text) {
  const one = byte =>
    /[a-z]/i.test(byte)
      ? `[${byte.toLowerCase()}${byte.toUpperCase()}]`
      : '\\x' + byte.charCodeAt(0).toString(16).padStart(2, '0');
  return new RegExp(Array.from(text, one).join(''));
}

// keySearch searches for place.text below place.prefix. place is as for keyList, with permissions(), which resolves
// to the ranges that the user may read, or null for all. It returns {box, end(), mark()}.
export function keySearch(place) {
  const pattern = patternFor(place.text);
  const closed = new AbortController();
  const previews = previewLoader({enabled: place.previews, revision: place.revision, signal: closed.signal});
  const list = h('ul', {class: 'keys', 'aria-label': 'Matching keys', onkeydown: moveFocus});
  const summary = h('span', {role: 'status'}, 'Searching.');
  const progress = h('progress', {'aria-label': 'Search progress'});
  const control = h('button', {type: 'button', class: 'small', onclick: toggle});
  const messages = h('div', {class: 'list-footer'});
  const rows = [];
  let ranges = null; // what is left to search
  let restricted = false;
  let running = null;
  let searched = 0;
  let total = 0;
  let pageSize = perPage.firstKeys;

  // toggle does not return the run, because the button must stay usable during it.
  function toggle() {
    if (running) running.abort();
    else run();
  }

  function read(range, options, signal) {
    const request = {
      key: toBase64(range.from),
      range_end: toBase64(range.to === endOfKeys ? '\0' : range.to),
      revision: String(place.revision),
    };
    return call('kv/range', {...request, ...options}, {signal});
  }

  async function prepare(signal) {
    const permissions = await place.permissions();
    const all = readableRanges(place.prefix, permissions);
    restricted = permissions !== null;
    total = 0;
    for (const range of all) total += Number((await read(range, {count_only: true}, signal)).count ?? 0);
    ranges = all;
  }

  function addMatch(key, index) {
    const end = index + place.text.length;
    const write = spell(key) === spellPart(key) ? spellPart : spell; // a space beside the match is not at an end of the key
    const name = [write(key.slice(0, index)), h('mark', null, write(key.slice(index, end))), write(key.slice(end))];
    const item = h('li', null, keyLink(place, key, name), previews.add(key));
    rows.push({key, item});
    list.append(item);
  }

  // searchPage searches the next page, and subtracts what it has used from allowance.
  async function searchPage(allowance, signal) {
    const range = ranges[0];
    const response = await read(range, {keys_only: true, limit: String(Math.min(pageSize, allowance.keys))}, signal);
    const kvs = response.kvs ?? [];
    let size = 0;
    let count = 0;
    while (count < kvs.length && allowance.matches > 0) {
      const key = fromBase64(kvs[count++].key);
      const index = key.search(pattern);
      if (index >= 0) {
        addMatch(key, index);
        allowance.matches--;
      }
      size += key.length * 1.34 + 80; // base64, and the other fields
      range.from = key + '\0';
    }
    if ((count === kvs.length && !response.more) || range.from >= range.to) ranges.shift();
    searched += count;
    allowance.keys -= count;
    allowance.bytes -= size;
    if (count) pageSize = Math.min(perPage.keys, pageSize * 10, Math.ceil((perPage.bytes * count) / size));
  }

  function report() {
    const complete = ranges?.length === 0;
    const matches = `${number(rows.length)} ${rows.length === 1 ? 'match' : 'matches'}`;
    total = complete ? searched : Math.max(total, searched); // keys come and go during a search
    const scope =
      (complete ? '' : number(searched) + ' of ') + countOf(total, 'key') + (restricted ? ' that you can read' : '');
    let state = running ? 'Searching: ' : 'Paused: ';
    if (complete) state = '';
    summary.textContent = `${state}${matches} in ${scope}`;
    summary.setAttribute('aria-busy', String(Boolean(running)));
    progress.value = searched / (total || 1);
    progress.hidden = control.hidden = complete;
    control.textContent = running ? 'Stop' : 'Continue';
    if (complete && !rows.length) {
      const where = place.prefix ? ` with the prefix ${spell(place.prefix)}` : '';
      show(messages, h('p', {class: 'empty'}, `No key${where} contains "${spell(place.text)}".`));
    }
    mark();
  }

  async function run() {
    running = new AbortController();
    const {signal} = running;
    const allowance = {...perRun};
    show(messages);
    control.textContent = 'Stop';
    try {
      if (!ranges) await prepare(signal);
      while (ranges.length && Object.values(allowance).every(left => left > 0)) {
        report();
        await searchPage(allowance, signal);
      }
    } catch (error) {
      const cause = error.denied ? 'you do not have permission to read these keys.' : error.message;
      if (!signal.aborted) show(messages, notice('bad', 'The search is incomplete: ' + cause));
    }
    running = null;
    report();
  }

  function mark() {
    markSelected(rows, place.selected());
  }

  function end() {
    running?.abort();
    closed.abort();
  }

  run();
  const snapshotHint = !place.revision && h('span', {class: 'hint'}, 'Not live: select Find to search again.');
  const head = h('div', {class: 'search-status'}, summary, control, snapshotHint, progress);
  return {box: h('div', {class: 'keylist'}, head, previews.status, messages, list), end, mark};
}
