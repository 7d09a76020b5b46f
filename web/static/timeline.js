// The times of revisions, in the browser's time zone.
import {call} from './api.js';
import {now} from './clock.js';
import {h, show} from './ui.js';

const lookup = request => call('conclave/timeline/lookup', request);

export const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;

// wallClock returns the local date and time of an instant, in the form of an input of type datetime-local.
const wallClock = ms => new Date(ms - new Date(ms).getTimezoneOffset() * 60000).toISOString().slice(0, 19);

// stamp formats seconds since 1970.
const local = seconds => wallClock(seconds * 1000).replace('T', ' ');
const stamp = seconds => local(seconds) + ' (' + zone + ')';

const most = 5000; // revisions in a lookup, and in the cache
const known = new Map(); // seconds by revision
const waiting = [];

// timeOf returns an element that says when a revision was written, after the text before. It stays empty if
// that is not known. Elements that are created together share a request.
export function timeOf(revision, before = ', ') {
  const element = h('span');
  const fill = seconds =>
    show(element, before, h('time', {datetime: new Date(seconds * 1000).toISOString(), title: zone}, local(seconds)));
  revision = String(revision);
  if (known.has(revision)) fill(known.get(revision));
  else if (waiting.push({revision, fill}) === 1) queueMicrotask(lookUpWaiting);
  return element;
}

async function lookUpWaiting() {
  const batch = waiting.splice(0, most);
  if (waiting.length) lookUpWaiting();
  const {times = []} = await lookup({revisions: batch.map(w => w.revision)}).catch(() => ({}));
  if (known.size > most) known.clear();
  batch.forEach(({revision, fill}, i) => {
    if (!(times[i] > 0)) return;
    known.set(revision, times[i]);
    fill(times[i]);
  });
}

// revisionAndTime names a revision, with its time.
export const revisionAndTime = revision => ['revision ' + revision, timeOf(revision)];

// secondOf converts the value of an input of type datetime-local. It throws if daylight saving time skips or
// repeats that time.
function secondOf(text) {
  const wall = Date.parse(text + 'Z');
  const offsets = new Set([-864e5, 0, 864e5].map(near => new Date(wall + near).getTimezoneOffset() * 60000));
  const found = [...offsets].filter(offset => new Date(wall + offset).getTimezoneOffset() * 60000 === offset);
  if (found.length !== 1) {
    const what = found.length ? 'occurs twice' : 'does not exist';
    throw new Error(`That time ${what} in ${zone}, because of daylight saving time. Choose a revision instead.`);
  }
  return Math.floor((wall + found[0]) / 1000);
}

// revisionAt returns the revision that was current at a local time. It throws if there is none.
export async function revisionAt(text) {
  const second = secondOf(text);
  if (second * 1000 > now() + 2000) throw new Error('That time is in the future.');
  const r = await lookup({time: String(Math.max(second, 1))});
  switch (r.outcome) {
    case 'LOOKUP_OUTCOME_FOUND':
      return Number(r.revision);
    case 'LOOKUP_OUTCOME_TOO_EARLY':
      throw new Error(
        'The history does not reach back that far.' +
          (r.earliest_time ? ` The earliest available time is ${stamp(r.earliest_time)}.` : ''),
      );
    case 'LOOKUP_OUTCOME_UNCERTAIN':
      throw new Error(`Revisions ${r.first_untimed} to ${r.last_untimed} have no reliable time. Choose a revision instead.`);
    default:
      throw new Error('The cluster has recorded no times yet. Choose a revision instead.');
  }
}
