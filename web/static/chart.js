// A line chart over time. Positions are percentages, so that it fits any width without being redrawn.
import {svg} from './icons.js';
import {h} from './ui.js';

const shortestSpan = 60; // seconds
const clockTime = new Intl.DateTimeFormat('en', {hour: '2-digit', minute: '2-digit', hourCycle: 'h23'});
const exactTime = new Intl.DateTimeFormat('en', {timeStyle: 'medium', hourCycle: 'h23'});

// valueTicks returns round values from 0 to at least max.
function valueTicks(max) {
  const least = (max || 3) / 4, magnitude = 10 ** Math.floor(Math.log10(least));
  const step = [1, 2, 5, 10].map(n => n * magnitude).find(n => n >= least);
  return Array.from({length: Math.ceil(least * 4 / step) + 1}, (_, i) => i * step);
}

// timeTicks returns up to four whole minutes between two times.
function timeTicks(start, end) {
  const step = [60, 120, 300].find(seconds => (end - start) / seconds <= 4) ?? 600, ticks = [];
  for (let time = Math.ceil(start / step) * step; time <= end; time += step) ticks.push(time);
  return ticks;
}

// segments splits a series into lists of [time, value] wherever a value or a step is missing.
function segments(times, values, step) {
  const all = [];
  values.forEach((value, i) => {
    if (value === null) return;
    if (i === 0 || values[i - 1] === null || times[i] - times[i - 1] > 1.5 * step) all.push([]);
    all.at(-1).push([times[i], value]);
  });
  return all;
}

// chart draws up to two series, each {name, values}, with a value or null for each of times. times are
// seconds since 1970, step apart. The legend shows the newest values, or those under the pointer.
export function chart({title, times, step, series, format}) {
  if (times.length === 0) {
    return h('figure', {class: 'card chart'}, h('figcaption', null, h('b', null, title)), h('p', {class: 'no-data'}, 'No data yet'));
  }
  const end = times.at(-1), start = Math.min(times[0], end - shortestSpan);
  const peak = Math.max(0, ...series.flatMap(s => s.values)), ticks = valueTicks(peak);
  const x = time => ((time - start) / (end - start) * 100).toFixed(2);
  const y = value => (100 - value / ticks.at(-1) * 100).toFixed(2);

  const valueAxis = ticks.flatMap(value => [
    svg('line', {x2: '100%', y1: y(value) + '%', y2: y(value) + '%'}),
    svg('text', {class: 'value-tick', x: -8, y: y(value) + '%'}, value ? format(value).replace('.0 ', ' ') : '0'),
  ]);
  const timeAxis = timeTicks(start, end).map(time => svg('text', {class: 'time-tick', x: x(time) + '%', y: '100%', dy: 18}, clockTime.format(time * 1000)));
  const lines = series.map((s, i) => svg('g', {class: 'series-' + (i + 1)}, segments(times, s.values, step).flatMap(segment => {
    const points = segment.map(([time, value]) => `${x(time)},${y(value)}`);
    return [
      svg('polygon', {points: [`${x(segment[0][0])},100`, ...points, `${x(segment.at(-1)[0])},100`].join(' ')}),
      svg('polyline', {points: [points[0], ...points].join(' ')}), // the repetition draws a single point as a dot
    ];
  })));
  const cursor = svg('line', {class: 'cursor', y2: '100%', visibility: 'hidden'});
  const plot = svg('svg', {class: 'plot', role: 'img', 'aria-label': `${title}: peak ${format(peak)}`},
    valueAxis, timeAxis, svg('svg', {viewBox: '0 0 100 100', preserveAspectRatio: 'none'}, lines), cursor);

  const readings = series.map(() => h('b')), readingTime = h('span', {class: 'muted'});
  const select = (index, hovering) => {
    series.forEach(({values}, i) => { readings[i].textContent = values[index] === null ? 'none' : format(values[index]); });
    readingTime.textContent = hovering ? exactTime.format(times[index] * 1000) : '';
    cursor.setAttribute('visibility', hovering ? 'visible' : 'hidden');
    for (const name of ['x1', 'x2']) cursor.setAttribute(name, x(times[index]) + '%');
  };
  const onpointermove = event => {
    const box = event.currentTarget.getBoundingClientRect(), time = start + (event.clientX - box.left) / box.width * (end - start);
    select(Math.max(0, times.findLastIndex(t => t <= time + step / 2)), true);
  };
  const onpointerleave = () => select(times.length - 1, false);
  onpointerleave();

  return h('figure', {class: 'card chart'},
    h('figcaption', null, h('b', null, title), readingTime),
    h('div', {class: 'legend'}, series.map((s, i) => h('span', {class: 'series-' + (i + 1)}, s.name + ' ', readings[i]))),
    h('div', {class: 'plot-area', onpointermove, onpointerleave}, plot));
}
