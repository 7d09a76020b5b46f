// The forms in which a value is shown. None of them changes it: JSON is indented with all its tokens as
// they are, so that large numbers and repeated names stay.
import {textOf} from './api.js';
import {isKubernetes, kubernetesText} from './kubernetes.js';
import {fromBytes, hidden, spellValue} from './keyname.js';
import {isValidJSON} from './valuesyntax.js';

// indentJSON puts the tokens of a JSON text on lines of their own.
export function indentJSON(text) {
  const out = [];
  let depth = 0;
  const line = () => out.push('\n' + '  '.repeat(Math.min(depth, 100)));
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/gs) ?? [];
  for (let i = 0; i < tokens.length; i++) {
    const t = tokens[i];
    if ((t === '{' && tokens[i + 1] === '}') || (t === '[' && tokens[i + 1] === ']')) {
      out.push(t + tokens[++i]);
    } else if (t === '{' || t === '[') {
      out.push(t);
      depth++;
      line();
    } else if (t === '}' || t === ']') {
      depth--;
      line();
      out.push(t);
    } else if (t === ',') {
      out.push(t);
      line();
    } else {
      out.push(t === ':' ? ': ' : t);
    }
  }
  return out.join('');
}

export function hexText(b) {
  const lines = [];
  for (let i = 0; i < b.length; i += 16) {
    const part = Array.from(b.subarray(i, i + 16));
    lines.push(
      i.toString(16).padStart(8, '0') +
        '  ' +
        part
          .map(c => c.toString(16).padStart(2, '0'))
          .join(' ')
          .padEnd(49) +
        part.map(c => (c >= 0x20 && c < 0x7f ? String.fromCharCode(c) : '.')).join(''),
    );
  }
  return lines.join('\n');
}

export const isJSON = text => text !== null && /^\s*[{["]/.test(text) && isValidJSON(text);
export const isYAML = text => /^(---|[\w./-]+:( |$))/m.test(text.slice(0, 2000)) && text.includes('\n');

// isBinary takes the result of textOf: invalid UTF-8, or control characters that text files do not contain.
export const isBinary = text => text === null || /[\0-\x08\x0e-\x1a\x1c-\x1f]/.test(text);

// plain tells whether all characters of a text can be seen.
export const plain = text => text !== null && !hidden(text.replace(/[\n\t]/g, ''));

// formsOf lists the forms that fit a value, the best one first: {id, title, language, spelled, text(size)}.
export function formsOf(bytes) {
  const text = textOf(bytes);
  const json = isJSON(text);
  const forms = [];
  if (isKubernetes(bytes)) {
    forms.push({
      id: 'kubernetes',
      title: 'Kubernetes',
      language: 'yaml',
      text: size => kubernetesText(bytes).slice(0, size),
    });
  }
  if (json) forms.push({id: 'json', title: 'JSON', language: 'json', text: size => indentJSON(text).slice(0, size)});

  const hex = {id: 'hex', title: 'Hex', text: size => hexText(bytes.subarray(0, size / 4))};
  if (!plain(text)) {
    const escaped = {
      id: 'text',
      title: 'Text',
      spelled: true,
      text: size => spellValue(fromBytes(bytes.subarray(0, size))),
    };
    return isBinary(text) ? [...forms, hex, escaped] : [...forms, escaped, hex];
  }
  const yaml = !json && isYAML(text);
  return [
    ...forms,
    {id: 'text', title: yaml ? 'YAML' : 'Text', language: yaml && 'yaml', text: size => text.slice(0, size)},
    hex,
  ];
}

export const sameBytes = (a, b) => a.length === b.length && a.every((byte, i) => byte === b[i]);
