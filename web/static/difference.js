// The differences between two values, line by line. All bytes are compared, and whatever is not shown is named.
import {textOf} from './api.js';
import {fromBytes, fromText, spellValue} from './keyname.js';
import {countOf, h, multiline} from './ui.js';
import {formsOf, plain, sameBytes} from './valueforms.js';

const cells = 4e6; // of the comparison table
const around = 3; // lines shown around a change
const longest = 2000; // characters of a line
const lead = 100; // characters shown before the first difference in a longer line
const maxRows = 2000;

const signed = (sign, lines) => lines.map(text => ({sign, text}));

// compare returns {sign, text} for each line: ' ' in both, '-' only in the old text, '+' only in the new one.
// null stands for no text, which has no line, not even an empty one.
function compare(old, now) {
  const a = old?.split('\n') ?? [];
  const b = now?.split('\n') ?? [];
  let start = 0;
  let end = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start++;
  while (end < a.length - start && end < b.length - start && a.at(-1 - end) === b.at(-1 - end)) end++;

  const changed = middle(a.slice(start, a.length - end), b.slice(start, b.length - end));
  return [...signed(' ', a.slice(0, start)), ...changed, ...signed(' ', a.slice(a.length - end))];
}

// middle finds the longest common part of what differs; where that is too much, all of it has changed.
function middle(a, b) {
  if (a.length * b.length > cells) return [...signed('-', a), ...signed('+', b)];
  const wide = b.length + 1;
  const common = new Uint32Array((a.length + 1) * wide);
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i * wide + j] =
        a[i] === b[j]
          ? common[(i + 1) * wide + j + 1] + 1
          : Math.max(common[(i + 1) * wide + j], common[i * wide + j + 1]);
    }
  }

  const out = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      out.push({sign: ' ', text: a[i++]});
      j++;
    } else if (j === b.length || (i < a.length && common[(i + 1) * wide + j] >= common[i * wide + j + 1])) {
      out.push({sign: '-', text: a[i++]});
    } else {
      out.push({sign: '+', text: b[j++]});
    }
  }
  return out;
}

// pair gives each removed line, and the line that replaces it, the other's text as its counterpart.
function pair(lines) {
  let removed = [];
  let next = 0;
  for (const line of lines) {
    if (line.sign === ' ') {
      removed = [];
      next = 0;
    } else if (line.sign === '-') {
      removed.push(line);
    } else if (next < removed.length) {
      line.counterpart = removed[next].text;
      removed[next++].counterpart = line.text;
    }
  }
}

// excerpt shortens a long line to the part in which it begins to differ from its counterpart.
function excerpt({text, counterpart = ''}) {
  if (text.length <= longest) return text;
  let same = 0;
  while (same < text.length && text[same] === counterpart[same]) same++;

  const start = Math.max(0, same - lead);
  const omitted = count => (count > 0 ? `[${countOf(count, 'character')} not shown]` : '');
  return omitted(start) + text.slice(start, start + longest) + omitted(text.length - start - longest);
}

const withoutSpace = text => text?.replace(/[ \t\r\n]/g, '');

// markSpace draws the spaces and tabs that a changed line ends with, or all of them if nothing else has changed.
function markSpace(text, line) {
  const all = withoutSpace(line.text) === withoutSpace(line.counterpart);
  const parts = text.split(/([ \t]+)/);
  return parts.map((part, i) => {
    const trailing = i === parts.length - 2 && parts.at(-1) === '';
    if (i % 2 === 0 || !(all || trailing)) return multiline(part);
    return h('span', {class: 'whitespace'}, part.replaceAll(' ', '·').replaceAll('\t', '→'));
  });
}

function row(line) {
  const text = excerpt(line);
  if (line.sign === ' ') return h('span', null, multiline('  ' + text));
  const [tag, label] = line.sign === '-' ? ['del', 'removed: '] : ['ins', 'added: '];
  return h(tag, {'aria-label': label + text.slice(0, 200)}, line.sign + ' ', markSpace(text, line));
}

// rowsOf returns the changed lines with a few around them, and the number of changed lines that did not fit.
function rowsOf(lines) {
  const near = new Uint8Array(lines.length);
  lines.forEach(({sign}, i) => {
    if (sign !== ' ') near.fill(1, Math.max(0, i - around), i + around + 1);
  });

  const rows = [];
  let omitted = 0;
  lines.forEach((line, i) => {
    if (rows.length >= maxRows) omitted += Number(line.sign !== ' ');
    else if (near[i]) rows.push(row(line));
    else if (i === 0 || near[i - 1]) rows.push(h('span', {class: 'fold'}, '...'));
  });
  return {rows, omitted};
}

// formatted returns the values as JSON or as Kubernetes objects, or null if that would hide that they differ.
function formatted(values) {
  const forms = values.map(value => value && formsOf(value)[0]);
  const {id, title} = forms.find(Boolean);
  if (!['json', 'kubernetes'].includes(id) || forms.some(form => form && form.id !== id)) return null;

  const texts = forms.map(form => form && form.text(Infinity));
  const hidesCharacters = texts.some(text => text && !plain(text));
  if (texts[0] === texts[1]) return null;
  return {
    texts: hidesCharacters ? texts.map(text => text && spellValue(fromText(text))) : texts,
    notes: [forms.every(Boolean) && `Both values are formatted as ${title}, which hides differences in their layout.`],
  };
}

// exact returns the values as texts that differ wherever their bytes do.
function exact(values) {
  const texts = values.map(value => value && textOf(value));
  const raws = values.map(value => value && fromBytes(value));
  const escaped = values.some((value, i) => value && !plain(texts[i]));
  return {
    texts: escaped ? raws.map(raw => raw && spellValue(raw)) : texts,
    notes: [
      withoutSpace(raws[0]) === withoutSpace(raws[1]) && 'The values differ only in whitespace or line endings.',
      escaped && 'Non-printable bytes are shown as \\x00, and a backslash as \\\\.',
    ],
  };
}

// difference shows what has changed from one value to another. A value is bytes, or null if there is no key.
export function difference(old, now) {
  const same = old && now ? sameBytes(old, now) : old === now;
  if (same) return h('p', {class: 'empty'}, 'The value is unchanged.');

  const {texts, notes} = formatted([old, now]) ?? exact([old, now]);
  const lines = compare(...texts);
  pair(lines);
  const {rows, omitted} = rowsOf(lines);
  if (omitted) notes.unshift(`The comparison is incomplete: it omits ${countOf(omitted, 'changed line')}.`);

  const note = notes.filter(Boolean).join(' ');
  return [h('pre', {class: 'difference', tabindex: 0}, rows), note !== '' && h('p', {class: 'hint'}, note)];
}
