// Decodes objects as the Kubernetes API server stores them: "k8s\0" and a protobuf envelope with the apiVersion,
// the kind and the object. Fields that kubernetesfields.js does not list are shown by their numbers.
// web.go serves that module from the table in internal/kubernetes, which describes its format.
import {encode, textOf} from './api.js';
import {fromBytes, hidden, spell} from './keyname.js';
import {kinds, messages} from './kubernetesfields.js';

const magic = [0x6b, 0x38, 0x73, 0x00];
const maxDepth = 30;
const noBytes = new Uint8Array();
const anyKind = {1: ['metadata', 'meta.v1.ObjectMeta']};

export const isKubernetes = bytes => magic.every((byte, i) => bytes[i] === byte);

// varint returns a number and the offset after it, or null if it is truncated.
function varint(bytes, offset) {
  let value = 0n;
  for (let i = 0; i < 10 && offset + i < bytes.length; i++) {
    value |= BigInt(bytes[offset + i] & 0x7f) << BigInt(7 * i);
    if (bytes[offset + i] < 0x80) return [BigInt.asUintN(64, value), offset + i + 1];
  }
  return null;
}

// split returns the fields of a message as {id, number} or {id, bytes, fixed}, or null if it is not a message.
function split(bytes) {
  const fields = [];
  for (let offset = 0; offset < bytes.length;) {
    const tag = varint(bytes, offset);
    if (!tag) return null;
    const id = Number(tag[0] >> 3n);
    const wireType = Number(tag[0] & 7n);
    if (id === 0 || id > 10000) return null;
    let next = null; // the value of a varint, otherwise the length
    if (wireType === 0 || wireType === 2) next = varint(bytes, tag[1]);
    else if (wireType === 1) next = [8n, tag[1]];
    else if (wireType === 5) next = [4n, tag[1]];
    if (!next) return null;
    if (wireType === 0) {
      fields.push({id, number: BigInt.asIntN(64, next[0])});
      offset = next[1];
    } else {
      offset = next[1] + Number(next[0]);
      if (offset > bytes.length) return null;
      fields.push({id, bytes: bytes.subarray(next[1], offset), fixed: wireType !== 2});
    }
  }
  return fields;
}

const bytesAt = (fields, id) => fields.find(field => field.id === id)?.bytes ?? noBytes;
const numberAt = (fields, id) => fields.find(field => field.id === id)?.number ?? 0n;
const stringOf = bytes => textOf(bytes) ?? spell(fromBytes(bytes));

function timestamp(fields, withMicroseconds) {
  if (!fields.length) return undefined;
  const date = new Date(Number(numberAt(fields, 1)) * 1000);
  if (Number.isNaN(date.getTime())) return numberAt(fields, 1);
  const fraction = withMicroseconds ? '.' + String(numberAt(fields, 2) / 1000n).padStart(6, '0') : '';
  return date.toISOString().replace('.000', fraction);
}

function embeddedJSON(fields) {
  const bytes = bytesAt(fields, 1);
  try {
    return JSON.parse(textOf(bytes) ?? '', (name, value, context) =>
      typeof value === 'number' && /^-?\d+$/.test(context?.source) ? BigInt(context.source) : value,
    );
  } catch {
    return stringOf(bytes);
  }
}

// Messages that Kubernetes shows as a single value.
const leaves = {
  'meta.v1.Time': fields => timestamp(fields, false),
  'meta.v1.MicroTime': fields => timestamp(fields, true),
  'meta.v1.FieldsV1': embeddedJSON,
  'pkg.runtime.RawExtension': embeddedJSON,
  'api.resource.Quantity': fields => stringOf(bytesAt(fields, 1)),
  'util.intstr.IntOrString': fields => (numberAt(fields, 1) ? stringOf(bytesAt(fields, 3)) : numberAt(fields, 2)),
};

// decodeValue decodes a field. Without a type, bytes count as text unless they contain control characters, with
// which nearly all messages begin.
function decodeValue(field, type, depth) {
  if (!field.bytes) return type === 'bool' ? field.number !== 0n : field.number;
  if (type === 'string') return stringOf(field.bytes);
  if (type === 'bytes' || field.fixed || depth > maxDepth) return encode(field.bytes);
  const text = type ? null : textOf(field.bytes);
  if (text !== null && !/\p{Cc}/u.test(text)) return text;
  const fields = split(field.bytes);
  if (!fields) return text ?? encode(field.bytes);
  return leaves[type] ? leaves[type](fields) : decodeMessage(fields, messages[type] ?? {}, depth + 1);
}

function decodeMessage(fields, schema, depth) {
  const object = Object.create(null);
  for (const field of fields) {
    const [name, type, mode] = schema[field.id] ?? [String(field.id)];
    if (mode === 'map') {
      const entry = split(field.bytes ?? noBytes) ?? [];
      object[name] ??= Object.create(null);
      object[name][stringOf(bytesAt(entry, 1))] = decodeValue({bytes: bytesAt(entry, 2)}, type, depth) ?? null;
      continue;
    }
    const value = decodeValue(field, type, depth);
    if (value === undefined || (mode === 'omitzero' && !value)) continue;
    if (mode === 'list' || (!type && name in object)) {
      if (!Array.isArray(object[name])) object[name] = name in object ? [object[name]] : [];
      object[name].push(value);
    } else if (name === '' && typeof value === 'object') {
      Object.assign(object, value);
    } else {
      object[name] = value;
    }
  }
  return object;
}

// typeOf returns the {apiVersion, kind} of an object without decoding the rest, or null if it is corrupt.
export function typeOf(bytes) {
  const envelope = split(bytes.subarray(magic.length));
  const type = envelope && split(bytesAt(envelope, 1));
  return type && {apiVersion: stringOf(bytesAt(type, 1)), kind: stringOf(bytesAt(type, 2))};
}

// decodeKubernetes returns an object in the shape of its JSON form, or null if it is corrupt.
export function decodeKubernetes(bytes) {
  const type = typeOf(bytes);
  const fields = type && split(bytesAt(split(bytes.subarray(magic.length)), 2));
  if (!fields) return null;
  return {...type, ...decodeMessage(fields, messages[kinds[type.apiVersion + ' ' + type.kind]] ?? anyKind, 0)};
}

// scalarYAML quotes a string unless it is clearly one, and escapes characters that cannot be seen.
function scalarYAML(value) {
  if (value !== null && typeof value === 'object') return Array.isArray(value) ? '[]' : '{}';
  if (typeof value !== 'string') return String(value);
  if (/^[A-Za-z/]([\w./:@=+-]*[\w/=])?$/.test(value) && !/^(true|false|null|yes|no|on|off|y|n)$/i.test(value))
    return value;
  const escape = character => '\\U' + character.codePointAt(0).toString(16).padStart(8, '0');
  return JSON.stringify(value).replace(/[^ -~]/gu, character => (hidden(character) ? escape(character) : character));
}

function writeYAML(lines, collection, indent) {
  const isList = Array.isArray(collection);
  // JavaScript puts numeric names first; unknown fields belong after the known ones.
  const isNumber = ([name]) => Number(/^\d+$/.test(name));
  for (const [name, value] of Object.entries(collection).sort((a, b) => isNumber(a) - isNumber(b))) {
    const head = indent + (isList ? '-' : (/^\d+$/.test(name) ? name : scalarYAML(name)) + ':');
    if (typeof value === 'string' && /^\S.*\n/.test(value) && !hidden(value.replace(/[\n\t]/g, ''))) {
      lines.push(head + (value.endsWith('\n') ? ' |' : ' |-'));
      for (const line of value.replace(/\n$/, '').split('\n')) lines.push(indent + '  ' + line);
    } else if (value === null || typeof value !== 'object' || !Object.keys(value).length) {
      lines.push(head + ' ' + scalarYAML(value));
    } else if (indent.length > 4 * maxDepth) {
      lines.push(head + ' ...');
    } else if (isList) {
      const first = lines.length;
      writeYAML(lines, value, indent + '  ');
      lines[first] = head + ' ' + lines[first].trimStart();
    } else {
      lines.push(head);
      writeYAML(lines, value, Array.isArray(value) ? indent : indent + '  ');
    }
  }
}

// kubernetesText returns an object as YAML.
export function kubernetesText(bytes) {
  const object = decodeKubernetes(bytes);
  if (!object) return 'The object is not a valid protobuf message. Select Hex to see its bytes.';
  const lines = [];
  writeYAML(lines, object, '');
  return lines.join('\n');
}
