// The field in which a value is edited: as text with syntax colors, as hex, or by choosing a file.
import {textOf} from './api.js';
import {fromBytes, fromText, spell, toBytes, unspell} from './keyname.js';
import {bytes, h, show} from './ui.js';
import {indentJSON, isBinary, isJSON, isYAML, plain} from './valueforms.js';
import {colorLines, errorAt, jsonError} from './valuesyntax.js';

// Beyond these sizes, typing would be slow.
const maxTextBytes = 262144;
const maxHexBytes = 65536;
const maxColoredCharacters = 20000;

// The ways to write bytes in the field.
const notations = {
  text: {format: textOf, parse: text => toBytes(fromText(text))},
  escaped: {
    format: value => spell(fromBytes(value), '\n\t'),
    parse: text => toBytes(unspell(text)),
    hint: 'Non-printable bytes are shown as \\x00, and a backslash as \\\\. Bytes that you do not edit are preserved.',
  },
  hex: {
    format: value =>
      Array.from(value, (byte, i) => byte.toString(16).padStart(2, '0') + (i % 16 === 15 ? '\n' : ' '))
        .join('')
        .trimEnd(),
    parse: text => Uint8Array.from(text.match(/\S\S/g) ?? [], pair => parseInt(pair, 16)),
    hint: 'The value is binary. Enter two hexadecimal digits for each byte.',
  },
};

function hexError(text) {
  const valid = /^(?:\s|[0-9a-f]{2})*/i.exec(text)[0].length;
  return valid === text.length ? null : errorAt(text, valid, 'hex', 'expected two hexadecimal digits');
}

// resemblesJSON excludes templates ("{{") and INI sections ("[name]").
const resemblesJSON = text => /^\s*(\{(?![{%])|\[\s*[[{"\d])/.test(text ?? '');

// valueField edits a value, and calls onChange after each change. It returns {box, value(), modified(), error(),
// reveal(error)}. An error is {message, line, offset, storable}; value() is valid unless it is not storable.
export function valueField(original, onChange) {
  const originalText = textOf(original);
  const binary = isBinary(originalText);
  const tooLarge = original.length > (binary ? maxHexBytes : maxTextBytes);
  const wasJSON = isJSON(originalText) && !/^\s*"/.test(originalText);
  let notation = plain(originalText) ? notations.text : notations.escaped;
  if (binary) notation = notations.hex;
  let upload = null;

  // The text area is transparent, and lies over a colored copy of its text.
  const area = h('textarea', {spellcheck: 'false', autocapitalize: 'off', 'aria-label': 'Value', oninput: changed});
  const colored = h('div', {class: 'code-lines', 'aria-hidden': 'true'});
  const editor = h('div', {class: 'code-editor', hidden: tooLarge}, h('div', {class: 'code-layers'}, colored, area));
  const hint = h('p', {class: 'hint', 'aria-live': 'polite'});
  const file = h('input', {type: 'file', hidden: true, onchange: readFile});
  const tool = (text, onclick) => h('button', {type: 'button', class: 'quiet small', onclick}, text);
  const formatButton = tool('Format JSON', formatJSON);
  const notationButton = tool('Edit as text', switchNotation);
  const fileButton = tool('Load from file', () => (upload ? setUpload(null) : file.click()));

  function value() {
    return upload ?? (tooLarge ? original : notation.parse(area.value));
  }

  const syntaxError = () => (!upload && notation === notations.hex ? hexError(area.value) : null);

  function modified() {
    if (syntaxError()) return true;
    const current = value();
    return current.length !== original.length || current.some((byte, i) => byte !== original[i]);
  }

  // A value must be JSON if it was before, or if it newly looks like JSON.
  function error() {
    const invalid = syntaxError();
    if (invalid) return invalid;
    const current = value();
    const text = textOf(current);
    if (!wasJSON && (!resemblesJSON(text) || resemblesJSON(originalText))) return null;
    if (text === null) return {message: 'Invalid JSON: the value is not UTF-8 text.', storable: true};
    const found = jsonError(text);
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
    notationButton.hidden = editor.hidden || !binary;
    notationButton.textContent = notation === notations.hex ? 'Edit as text' : 'Edit as hex';
    fileButton.textContent = upload ? 'Remove file' : 'Load from file';
    let message = notation.hint ?? '';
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
    if (notation !== notations.escaped) area.setSelectionRange(offset, offset);
    area.focus();
    colored.querySelector('.invalid')?.scrollIntoView({block: 'center'});
  }

  function formatJSON() {
    const invalid = jsonError(area.value);
    if (!invalid) area.value = indentJSON(area.value);
    changed();
    if (invalid) reveal(invalid);
  }

  function switchNotation() {
    const invalid = syntaxError();
    if (invalid) return reveal(invalid);
    const current = value();
    notation = notation === notations.hex ? notations.escaped : notations.hex;
    area.value = notation.format(current);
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

  if (!tooLarge) area.value = notation.format(original);
  draw();
  const toolbar = h(
    'div',
    {class: 'value-toolbar'},
    h('b', null, 'Value'),
    formatButton,
    notationButton,
    fileButton,
    file,
  );
  return {box: h('div', null, toolbar, editor, hint), value, modified, error, reveal};
}
