// Differences of two texts, line by line.
import {h, multiline} from './ui.js';

const cells = 4e6; // of the comparison table
const around = 3; // lines shown around a change
const longest = 2000; // characters of a line

// compare returns [sign, line] for each line: ' ' in both, '-' only in the old text, '+' only in the new one.
// null stands for no text, which has no line, not even an empty one.
export function compare(old, now) {
  const a = old?.split('\n') ?? [];
  const b = now?.split('\n') ?? [];
  let start = 0;
  let end = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start++;
  while (end < a.length - start && end < b.length - start && a.at(-1 - end) === b.at(-1 - end)) end++;
  const x = a.slice(start, a.length - end);
  const y = b.slice(start, b.length - end);
  return [...a.slice(0, start).map(l => [' ', l]), ...middle(x, y), ...a.slice(a.length - end).map(l => [' ', l])];
}

// middle finds the longest common part of what differs; where that is too much, all of it has changed.
function middle(a, b) {
  if (a.length * b.length > cells) return [...a.map(l => ['-', l]), ...b.map(l => ['+', l])];
  const wide = b.length + 1;
  const common = new Uint32Array((a.length + 1) * wide);
  const out = [];
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i * wide + j] =
        a[i] === b[j]
          ? common[(i + 1) * wide + j + 1] + 1
          : Math.max(common[(i + 1) * wide + j], common[i * wide + j + 1]);
    }
  }
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      out.push([' ', a[i++]]);
      j++;
    } else if (j === b.length || (i < a.length && common[(i + 1) * wide + j] >= common[i * wide + j + 1]))
      out.push(['-', a[i++]]);
    else out.push(['+', b[j++]]);
  }
  return out;
}

const word = {'-': 'removed', '+': 'added'};

// difference shows what has changed, with a few lines around it.
export function difference(old, now) {
  const lines = compare(old, now);
  const rows = [];
  if (lines.every(([sign]) => sign === ' ')) return h('p', {class: 'empty'}, 'The value is unchanged.');
  const near = new Uint8Array(lines.length);
  lines.forEach(([sign], i) => {
    if (sign !== ' ') near.fill(1, Math.max(0, i - around), i + around + 1);
  });
  lines.forEach(([sign, line], i) => {
    if (rows.length > 2000) return;
    if (near[i]) {
      const text =
        line.length > longest ? line.slice(0, longest) + ' ... ' + (line.length - longest) + ' more characters' : line;
      rows.push(
        h(
          sign === '-' ? 'del' : sign === '+' ? 'ins' : 'span',
          {'aria-label': word[sign] && word[sign] + ': ' + text.slice(0, 200)},
          multiline(sign + ' ' + text),
        ),
      );
    } else if (i === 0 || near[i - 1]) {
      rows.push(h('span', {class: 'fold'}, '...'));
    }
  });
  return h('pre', {class: 'difference', tabindex: 0}, rows);
}
