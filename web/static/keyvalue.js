// Shows a value in the forms that fit it. Of a large value, it shows only the first part until asked for more.
import {bytes, h, multiline, show} from './ui.js';
import {formsOf} from './valueforms.js';
import {colorLines} from './valuesyntax.js';

const initialSize = 65536; // characters

// valueView returns {box, set(value)}: an element, and a function that shows a value in it.
export function valueView() {
  const box = h('div', {class: 'value'});
  let size = initialSize;
  let chosen = '';
  let value;

  function choose(form) {
    chosen = form.id;
    draw();
    box.querySelector('[aria-pressed=true]').focus();
  }

  function showMore() {
    size *= 16;
    draw();
  }

  function draw() {
    const forms = formsOf(value);
    const form = forms.find(f => f.id === chosen) ?? forms[0];
    const text = form.text(size);
    let complete = text.length < size;
    if (form.id === 'hex') complete = value.length <= size / 4;
    if (form.spelled) complete = value.length <= size;
    const colored = form.language && text.length <= initialSize;
    const content = colored
      ? colorLines(text, form.language, multiline).map((parts, i) => h('span', null, i > 0 && multiline('\n'), parts))
      : multiline(text);
    const tab = f =>
      h('button', {type: 'button', 'aria-pressed': String(f === form), onclick: () => choose(f)}, f.title);
    show(
      box,
      h(
        'div',
        {class: 'value-toolbar'},
        h('div', {class: 'value-forms', role: 'group', 'aria-label': 'Value format'}, forms.map(tab)),
        h('button', {type: 'button', class: 'quiet small', onclick: () => download(value)}, 'Download'),
      ),
      value.length
        ? h('pre', {class: 'form-' + form.id, tabindex: 0, 'aria-label': 'Value'}, content)
        : h('p', {class: 'empty'}, 'The value is empty.'),
      form.spelled && h('p', {class: 'hint'}, 'Non-printable bytes are shown as \\x00, and a backslash as \\\\.'),
      !complete &&
        h(
          'p',
          {class: 'row hint'},
          `Showing the first part of ${bytes(value.length)}.`,
          h('button', {type: 'button', onclick: showMore}, 'Show more'),
        ),
    );
  }

  function set(next) {
    if (next === value) return;
    value = next;
    draw();
  }

  return {box, set};
}

function download(value) {
  const url = URL.createObjectURL(new Blob([value], {type: 'application/octet-stream'}));
  h('a', {href: url, download: 'value'}).click();
  setTimeout(() => URL.revokeObjectURL(url), 10000);
}
