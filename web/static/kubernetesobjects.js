// Tells which keys are Kubernetes objects. The console does not write those, because only the API server keeps them
// consistent. This repeats keyspaces.find of client/revert, whose testdata/kubernetes_keys.json tests both.
import {call} from './api.js';
import {after, fromBase64, toBase64} from './keyname.js';

export const readOnlyText = 'Kubernetes objects are read-only in the console. Use kubectl to create, change or delete them.';

// The default of the API server's --etcd-prefix counts even if all its keys were deleted.
const defaultPrefix = '/registry/';
const binaryFormats = ['k8s\0', 'k8s:enc:', '\xd9\xd9\xf7']; // protobuf, encrypted, CBOR

// isStored tells whether a value has one of the API server's formats. A manifest that people write has no UID.
function isStored(value) {
  if (value.startsWith('{')) return value.includes('"apiVersion"') && value.includes('"uid"');
  return binaryFormats.some(start => value.startsWith(start));
}

// layoutsOf returns {prefix, resource} for each way to read a key as PREFIX/[GROUP/]RESOURCE/[NAMESPACE/]NAME.
function layoutsOf(key) {
  const parts = key.split('/');
  const layouts = [];
  for (let i = 1; i < parts.length; i++) {
    const depth = parts[i] === 'services' || parts[i].includes('.') ? 2 : 1;
    const names = parts.length - i - depth;
    if (names !== 1 && names !== 2) continue;
    layouts.push({prefix: parts.slice(0, i).join('/') + '/', resource: parts.slice(i, i + depth).join('/')});
  }
  return layouts;
}

// suggestsServer tells whether a key and its value alone point to an API server. Calico stores its own keys like custom resources.
const suggestsServer = (key, resource, value) => value.startsWith('k8s') || (resource.includes('.') && !key.startsWith('/calico/'));

// readPrefix resolves to null if the user may not read the keys with a prefix.
async function readPrefix(prefix, options, signal) {
  try {
    return await call('kv/range', {key: toBase64(prefix), range_end: toBase64(after(prefix)), ...options}, {signal});
  } catch (error) {
    if (error.denied) return null;
    throw error;
  }
}

// objectFinder returns a function of a key and a value, both raw texts. That resolves to the API server's prefix if they
// are a Kubernetes object, and to '' otherwise. It asks about each prefix only once.
export function objectFinder(signal) {
  const uses = new Map([[defaultPrefix, 'server']]);

  async function useOf(prefix) {
    if (!uses.has(prefix)) {
      const namespaces = await readPrefix(prefix + 'namespaces/', {count_only: true}, signal);
      if (!namespaces) uses.set(prefix, 'forbidden');
      else uses.set(prefix, Number(namespaces.count) > 0 ? 'server' : 'other');
    }
    return uses.get(prefix);
  }

  return async (key, value) => {
    if (!isStored(value)) return '';

    let guess = '';
    for (const {prefix, resource} of layoutsOf(key)) {
      const use = await useOf(prefix);
      if (use === 'server') return prefix;
      if (use === 'forbidden' && suggestsServer(key, resource, value)) guess ||= prefix;
    }
    return guess;
  };
}

// isObject resolves to whether a key and a value, both raw texts, are a Kubernetes object.
export const isObject = async (key, value, signal) => (await objectFinder(signal)(key, value)) !== '';

// isAmongObjects resolves to whether a key is in a directory of Kubernetes objects. The API server would read any value
// there as one, and fail to list the others if it cannot.
export async function isAmongObjects(key) {
  const find = objectFinder();
  for (const {prefix, resource} of layoutsOf(key)) {
    const first = (await readPrefix(prefix + resource + '/', {limit: '1'}))?.kvs?.[0];
    if (first && (await find(fromBase64(first.key), fromBase64(first.value))) === prefix) return true;
  }
  return false;
}
