// The field in which a value is edited: as text with syntax colors, with escapes, as hex, or by choosing a file.
import {textOf} from './api.js';
import {escapeError, fromBytes, fromText, spellValue, toBytes, unspell} from './keyname.js';
import {bytes, h, show} from './ui.js';
import {indentJSON, isBinary, isJSON, isYAML, plain, sameBytes} from './valueforms.js';
import {colorLines, errorAt, jsonError} from './valuesyntax.js';
import {describeLineEnds, exactText} from './valuetext.js';

// Beyond these sizes, typing would be slow.
const maxTextBytes = 262144;
const maxHexBytes = 65536;
const maxColoredCharacters = 20000;

function textHint(text) {
  const invisible = !plain(text.replaceAll('\r', '')) && 'The value has invisible characters. Select Escaped to see them.';
  return [describeLineEnds(text), invisible].filter(Boolean).join(' ');
}

function escapedError(text) {
  const invalid = escapeError(text);
  return invalid && errorAt(text, invalid.offset, 'escape', 'expected \\\\, or \\x and two hexadecimal digits');
}

function hexError(text) {
  const valid = /^(?:\s|[0-9a-f]{2})*/i.exec(text)[0].length;
  return valid === text.length ? null : errorAt(text, valid, 'hex', 'expected two hexadecimal digits');
}

// The ways to write bytes in the field. fits tells whether a value can be edited in that way.
const notations = {
  text: {
    title: 'Text',
    fits: value => !isBinary(textOf(value)),
    format: textOf,
    parse: text => toBytes(fromText(text)),
    error: () => null,
    hint: textHint,
  },
  escaped: {
    title: 'Escaped',
    fits: () => true,
    format: value => spellValue(fromBytes(value)),
    parse: text => toBytes(unspell(text)),
    error: escapedError,
    hint: () => 'Write a non-printable byte as \\x00, and a backslash as \\\\.',
  },
  hex: {
    title: 'Hex',
    fits: value => value.length <= maxHexBytes,
    format: value =>
      Array.from(value, (byte, i) => byte.toString(16).padStart(2, '0') + (i % 16 === 15 ? '\n' : ' '))
        .join('')
        .trimEnd(),
    parse: text => Uint8Array.from(text.match(/\S\S/g) ?? [], pair => parseInt(pair, 16)),
    error: hexError,
    hint: () => 'Enter two hexadecimal digits for each byte.',
  },
};

// reformatJSON indents a text, and keeps its kind of line end and what follows the last token.
function reformatJSON(text) {
  const lineEnd = /\r\n?|\n/.exec(text)?.[0] ?? '\n';
  return indentJSON(text).replaceAll('\n', lineEnd) + text.slice(text.trimEnd().length);
}

// resemblesJSON excludes templates ("{{") and INI sections ("[name]").
const resemblesJSON = text => /^\s*(\{(?![{%])|\[\s*[[{"\d])/.test(text ?? '');

// valueField edits a value, and calls onChange after each change. It returns {box, value(), modified(), error(),
// reveal(error), draft(), resume(draft)}. An error is {message, line, offset, storable}; value() is valid unless it is not storable.
export function valueField(original, onChange) {
  const originalText = textOf(original);
  const binary = isBinary(originalText);
  const tooLarge = original.length > (binary ? maxHexBytes : maxTextBytes);
  const wasJSON = isJSON(originalText) && !/^\s*"/.test(originalText);
  let notation = binary ? notations.hex : notations.text;
  let upload = null;

  // The text area is transparent, and lies over a colored copy of its text.
  const area = h('textarea', {spellcheck: 'false', autocapitalize: 'off', 'aria-label': 'Value'});
  const typed = exactText(area, changed);
  const colored = h('div', {class: 'code-lines', 'aria-hidden': 'true'});
  const editor = h('div', {class: 'code-editor', hidden: tooLarge}, h('div', {class: 'code-layers'}, colored, area));
  const hint = h('p', {class: 'hint', 'aria-live': 'polite'});
  const file = h('input', {type: 'file', hidden: true, onchange: readFile});
  const tool = (text, onclick) => h('button', {type: 'button', class: 'quiet small', onclick}, text);
  const formatButton = tool('Format JSON', formatJSON);
  const tabs = new Map(Object.values(notations).map(n => [n, h('button', {type: 'button', onclick: () => switchTo(n)}, n.title)]));
  const tabGroup = h('div', {class: 'value-forms', role: 'group', 'aria-label': 'Edit as'}, [...tabs.values()]);
  const fileButton = tool('Load from file', () => (upload ? setUpload(null) : file.click()));

  function value() {
    return upload ?? (tooLarge ? original : notation.parse(typed.get()));
  }

  const syntaxError = () => (upload ? null : notation.error(area.value));
  const modified = () => syntaxError() !== null || !sameBytes(value(), original);

  // A value must be JSON if it was before, or if it newly looks like JSON.
  function error() {
    const invalid = syntaxError();
    if (invalid) return invalid;
    const current = value();
    const text = textOf(current);
    if (!wasJSON && (!resemblesJSON(text) || resemblesJSON(originalText))) return null;
    if (text === null) return {message: 'Invalid JSON: the value is not UTF-8 text.', storable: true};
    const found = jsonError(notation === notations.text && !upload ? area.value : text); // offsets as in the text area
    return found && {...found, storable: true};
  }

  function draw() {
    const text = area.value;
    const json = notation === notations.text && (wasJSON || resemblesJSON(text));
    const uncolored = text.length > maxColoredCharacters;
    const errorLine = uncolored || upload ? 0 : error()?.line;
    const asTyped = part => new Text(part); // escapes would shift the copy against the text area
    const lines = uncolored ? [] : colorLines(text, json ? 'json' : isYAML(text) && 'yaml', asTyped);
    show(
      colored,
      lines.map((parts, i) => h('div', {class: i + 1 === errorLine && 'invalid'}, parts)),
    );
    editor.classList.toggle('uncolored', uncolored);
    editor.hidden = tooLarge || upload !== null;
    formatButton.hidden = editor.hidden || !json;
    tabGroup.hidden = editor.hidden;
    const current = value();
    for (const [n, tab] of tabs) {
      tab.setAttribute('aria-pressed', String(n === notation));
      tab.disabled = n !== notation && !n.fits(current);
    }
    fileButton.textContent = upload ? 'Remove file' : 'Load from file';
    let message = notation.hint(typed.get());
    if (tooLarge)
      message = `The value is ${bytes(original.length)}, too large to edit here. Download it, edit it, and load the file.`;
    if (upload) message = `${bytes(upload.length)} from the file will replace the value.`;
    if (hint.textContent !== message) hint.textContent = message;
    hint.hidden = !message;
  }

  function changed() {
    draw();
    onChange();
  }

  function reveal({offset, line}) {
    if (editor.hidden || !line) return;
    if (notation === notations.text || syntaxError()) area.setSelectionRange(offset, offset);
    area.focus();
    colored.querySelector('.invalid')?.scrollIntoView({block: 'center'});
  }

  function formatJSON() {
    const invalid = jsonError(area.value);
    if (!invalid) typed.set(reformatJSON(typed.get()));
    changed();
    if (invalid) reveal(invalid);
  }

  function switchTo(next) {
    const invalid = syntaxError();
    if (invalid) return reveal(invalid);
    const current = value();
    notation = next;
    typed.set(notation.format(current));
    changed();
  }

  // draft returns what the user has typed, as plain data. A chosen file is not a part of it.
  function draft() {
    return {notation: notation.title, text: typed.get()};
  }

  function resume(saved) {
    notation = Object.values(notations).find(n => n.title === saved.notation);
    typed.set(saved.text);
    changed();
  }

  async function readFile() {
    if (file.files[0]) setUpload(new Uint8Array(await file.files[0].arrayBuffer()));
  }

  function setUpload(content) {
    upload = content;
    file.value = '';
    changed();
  }

  if (!tooLarge) typed.set(notation.format(original));
  draw();
  const toolbar = h(
    'div',
    {class: 'value-toolbar'},
    h('b', null, 'Value'),
    formatButton,
    fileButton,
    file,
    tabGroup,
  );
  return {box: h('div', null, toolbar, editor, hint), value, modified, error, reveal, draft, resume};
}
