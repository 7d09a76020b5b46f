// The fields in which keys are typed.
import {textOf} from './api.js';
import {escapeError, fromText, hidden, spell, toBytes, unspell} from './keyname.js';
import {showSpaces} from './names.js';
import {h, show} from './ui.js';

// keyInput is a field for a key, or for a part of one.
export const keyInput = (value, props) =>
  h('input', {class: 'key', value, spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off', ...props});

// unseenHint spells out a key if its field does not show all of the typed text.
export function unseenHint(label, typed, key) {
  if (!hidden(typed) && showSpaces(typed) === typed) return null;
  return h('p', {class: 'hint'}, label + ' has spaces or characters that are easy to miss: ', h('code', null, spell(key)));
}

// asTyped returns the text of a key, or null if a field cannot hold it.
function asTyped(key) {
  const text = textOf(toBytes(key));
  return text === null || /[\0\r\n]/.test(text) ? null : text;
}

// nameField asks for the name of a new key, which begins as prefix. The name is taken as it is typed, unless the user
// selects escapes. It returns {box, key(), set(key), error()}.
export function nameField(prefix) {
  const input = keyInput('', {type: 'text', oninput: draw});
  const escapes = h('input', {type: 'checkbox', onchange: switchNotation});
  const hints = h('div', {'aria-live': 'polite'});
  let escaped = false;
  let fixed = ''; // the start of the name, if only escapes can express it

  const key = () => (escaped ? unspell(input.value) : fixed + fromText(input.value));

  function error() {
    if (!key()) return 'Enter the name of the key.';
    return escaped && escapeError(input.value) ? 'Invalid escape in the key: write a byte as \\x00, and a backslash as \\\\.' : null;
  }

  function set(name) {
    const text = escaped ? spell(name) : asTyped(name);
    fixed = text === null ? name : '';
    input.value = text ?? '';
    draw();
  }

  function switchNotation() {
    const name = key();
    escaped = escapes.checked;
    set(name);
  }

  function draw() {
    const start = fixed && h('p', {class: 'hint'}, 'What you type is appended to ', h('code', null, spell(fixed)));
    show(hints, start, unseenHint('The key', input.value, key()));
  }

  set(prefix);
  const box = h(
    'div',
    {class: 'key-name'},
    h('label', null, h('b', null, 'Key'), input),
    h('label', {class: 'hint'}, escapes, ' Use escapes in the key, such as \\x00'),
    hints,
  );
  return {box, key, set, error};
}
