// Syntax colors for JSON and YAML, and the position of the first error in JSON. Colors only wrap parts of the text
// in elements: the text itself stays as it is.
import {h} from './ui.js';

const maxColoredLine = 10000; // characters

// Each named group is a class of keys.css.
const jsonTokens =
  /(?<name>"(?:[^"\\]|\\.)*"(?=\s*:))|(?<string>"(?:[^"\\]|\\.)*"?)|(?<number>-?\d[\d.eE+-]*)|(?<literal>\b(?:true|false|null)\b)/g;
const yamlLine = /^(\s*(?:- +)*)(?:("(?:[^"\\]|\\.)*"|'[^']*'|[^\s#"'{[][^#]*?)(:(?: +|$)))?(.*)$/s;
const yamlValue = /^("(?:[^"\\]|\\.)*"|'[^']*'|.*?)((?:^| )#.*)?$/s;

const token = (kind, text) => ({kind, text});

function colorJSON(line) {
  const parts = [];
  let end = 0;
  for (const match of line.matchAll(jsonTokens)) {
    const kind = Object.keys(match.groups).find(name => match.groups[name]);
    parts.push(line.slice(end, match.index), token(kind, match[0]));
    end = match.index + match[0].length;
  }
  return [...parts, line.slice(end)];
}

function yamlKind(value) {
  if (/^-?\d+(\.\d+)?$/.test(value)) return 'number';
  if (/^(true|false|null|~)$/.test(value)) return 'literal';
  return /^([{[|>]|---$|-$)/.test(value) ? null : 'string';
}

// yamlColorer returns a function that colors consecutive lines. It remembers whether it is in a block of text.
function yamlColorer() {
  let blockIndent = Infinity;
  return line => {
    const indent = line.search(/\S/);
    if (indent < 0 || indent > blockIndent) return [token('string', line)];
    const [, lead, name = '', colon = '', rest] = yamlLine.exec(line);
    const [, value, comment = ''] = yamlValue.exec(rest);
    blockIndent = Infinity;
    if (/^[|>][+-]?$/.test(value.trim())) blockIndent = name ? lead.length : indent;
    return [lead, token('name', name), colon, token(yamlKind(value.trim()), value), token('comment', comment)];
  };
}

// colorLines returns a list of nodes for each line. The language is 'json', 'yaml', or none. node makes a text node.
export function colorLines(text, language, node) {
  const draw = part => (part.kind && part.text ? h('span', {class: 'syntax-' + part.kind}, node(part.text)) : node(part.text ?? part));
  const color = {json: colorJSON, yaml: yamlColorer()}[language];
  return text.split('\n').map(line => (color && line.length <= maxColoredLine ? color(line) : [line]).map(draw));
}

// What may come next in JSON: a description, and the next state by the kind of token. After a complete value, the
// state depends on the enclosing object or array.
const startOfValue = {'{': 'firstName', '[': 'firstItem', string: 'complete', scalar: 'complete'};
const grammar = {
  value: ['a value', startOfValue],
  firstItem: ['a value or "]"', {...startOfValue, ']': 'complete'}],
  firstName: ['a name in double quotes or "}"', {string: 'colon', '}': 'complete'}],
  name: ['a name in double quotes', {string: 'colon'}],
  colon: ['":"', {':': 'value'}],
  inObject: ['"," or "}"', {',': 'name', '}': 'complete'}],
  inArray: ['"," or "]"', {',': 'value', ']': 'complete'}],
  end: ['the end of the value', {}],
};

// locate returns the offset and the cause of the first error. Browsers do not agree on reporting either.
function locate(text) {
  const space = /[ \t\r\n]*/y;
  const scalar = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
  const openString = /"(?:[^"\\\0-\x1f]+|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*/y;
  const enclosing = [];
  let offset = 0;
  const skip = pattern => {
    pattern.lastIndex = offset;
    const found = pattern.test(text);
    if (found) offset = pattern.lastIndex;
    return found;
  };
  for (let state = 'value'; ;) {
    skip(space);
    const start = offset;
    let kind = text[offset];
    if (skip(scalar)) kind = 'scalar';
    else if (skip(openString)) kind = 'string';
    else offset++;
    const [expected, transitions] = grammar[state];
    state = transitions[kind];
    if (!state) return [start, 'expected ' + expected + (start < text.length ? '' : ', but the text ends')];
    if (kind === 'string') {
      if (text[offset] === '\\') return [offset, 'invalid escape sequence'];
      if (text[offset] !== '"') return [offset, 'expected a closing quote'];
      offset++;
    }
    if (kind === '{') enclosing.push('inObject');
    if (kind === '[') enclosing.push('inArray');
    if (kind === '}' || kind === ']') enclosing.pop();
    if (state === 'complete') state = enclosing.at(-1) ?? 'end';
  }
}

export function isValidJSON(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

// errorAt describes an error in a text: {offset, line, message}. Lines and columns count from 1.
export function errorAt(text, offset, format, cause) {
  const lines = text.slice(0, offset).split('\n');
  const column = Array.from(lines.at(-1)).length + 1;
  return {
    offset,
    line: lines.length,
    message: `Invalid ${format} at line ${lines.length}, column ${column}: ${cause}.`,
  };
}

// jsonError returns the first error in a JSON text, or null if it is valid.
export function jsonError(text) {
  if (isValidJSON(text)) return null;
  const [offset, cause] = locate(text);
  return errorAt(text, offset, 'JSON', cause);
}
