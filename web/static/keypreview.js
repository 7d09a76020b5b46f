// Previews of values in a list of keys. The API cannot return a part of a value, or its size. So only rows on the
// screen are read, one key per request, and reading pauses when a list has used up its budget.
import {call, decode, textOf} from './api.js';
import {fromText, spellPart, toBase64} from './keyname.js';
import {isKubernetes, typeOf} from './kubernetes.js';
import {bytes, h, show} from './ui.js';
import {isBinary} from './valueforms.js';

const budget = 4 << 20; // bytes
const maxRequests = 2;
const previewLength = 120; // characters

// summary describes a value in one line. Of a Kubernetes object, which may be a Secret, it shows only the type.
function summary(value) {
  const visible = text => spellPart(fromText(text.slice(0, previewLength))).replaceAll('\\\\', '\\');
  const type = isKubernetes(value) && typeOf(value);
  if (type) return h('i', null, visible(`${type.kind} (${type.apiVersion})`), ', ', bytes(value.length));
  if (!value.length) return h('i', null, 'empty');
  const text = textOf(value);
  if (isBinary(text)) return h('i', null, 'binary, ', bytes(value.length));
  if (!text.trim()) return h('i', null, 'whitespace, ', bytes(value.length));
  const line = text.slice(0, 4 * previewLength).replace(/\s+/g, ' ');
  return visible(line) + (line.length > previewLength || text.length > 4 * previewLength ? '…' : '');
}

// previewLoader returns {status, add(key), update(element, kv), clear()}. add returns the element for the preview of
// a key; update shows a value that is already known. status is an element that tells when reading has paused.
export function previewLoader({enabled, revision, signal}) {
  const status = h('div', {class: 'preview-status', hidden: true});
  const keys = new WeakMap();
  const waiting = new Set();
  let remaining = budget;
  let requests = 0;

  const observer = new IntersectionObserver(entries => {
    for (const {target, isIntersecting} of entries) {
      if (isIntersecting && keys.has(target)) waiting.add(target);
      else waiting.delete(target);
    }
    loadWaiting();
  });

  function loadWaiting() {
    for (const element of waiting) {
      if (requests >= maxRequests || remaining <= 0 || signal.aborted) break;
      load(element);
    }
    status.hidden = remaining > 0 || !waiting.size;
  }

  async function load(element) {
    waiting.delete(element);
    observer.unobserve(element);
    requests++;
    try {
      const request = {key: toBase64(keys.get(element)), revision: String(revision), serializable: true};
      const kv = (await call('kv/range', request, {signal})).kvs?.[0];
      remaining -= (kv?.value ?? '').length * 0.75;
      if (kv && keys.has(element)) update(element, kv); // unless a watch has delivered a newer value
    } catch {
      if (keys.has(element)) show(element, h('i', null, 'preview unavailable'));
    }
    requests--;
    loadWaiting();
  }

  function add(key) {
    const element = h('span', {class: 'preview', hidden: !enabled});
    if (enabled) {
      keys.set(element, key);
      observer.observe(element);
    }
    return element;
  }

  function update(element, kv) {
    keys.delete(element);
    waiting.delete(element);
    observer.unobserve(element);
    if (enabled) show(element, summary(decode(kv.value)));
  }

  function clear() {
    observer.disconnect();
    waiting.clear();
  }

  function resume() {
    remaining = budget;
    loadWaiting();
  }

  signal.addEventListener('abort', clear);
  show(
    status,
    `Previews paused after ${bytes(budget)}.`,
    h('button', {type: 'button', class: 'quiet small', onclick: resume}, 'Load more previews'),
  );
  return {status, add, update, clear};
}
