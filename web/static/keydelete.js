// Deletes all keys of a prefix.
import {removeAll} from './changes.js';
import {spell, word} from './keyname.js';
import {firstOf} from './time.js';
import {countOf, danger, h, notice} from './ui.js';

const named = 50; // keys that a deletion shows by name
const keysOf = n => countOf(n, 'key');

// A key with NUL has no shell form. It is left as it is, so that the dialog offers nothing to copy.
const commandFor = prefix => 'conclave del --prefix ' + (prefix.startsWith('-') ? '-- ' : '') + (word(prefix) ?? prefix);

// eraseAll asks, and deletes the keys with a prefix. link makes the address of the keys as they were. It
// returns a message, null if nothing was asked for.
export async function eraseAll(prefix, cluster, link) {
  const {keys, count, revision} = await firstOf(prefix, 0, named);
  if (!count) return notice('info', 'There are no keys to delete.');
  const sure = await danger(
    'Delete ' + keysOf(count),
    cluster,
    commandFor(prefix),
    h(
      'p',
      null,
      prefix
        ? ['All keys with the prefix ', h('code', null, spell(prefix)), ' will be deleted:']
        : 'All keys in the cluster will be deleted:',
    ),
    h(
      'ul',
      {class: 'named', tabindex: 0, 'aria-label': 'Keys to delete'},
      keys.map(k => h('li', {class: 'key'}, spell(k))),
      count > keys.length && h('li', null, 'and ' + keysOf(count - keys.length) + ' more'),
    ),
    h(
      'p',
      null,
      'They can be restored from revision ' + revision + ' until the history is compacted, except those with leases.',
    ),
  );
  if (!sure) return null;
  const r = await removeAll(prefix, revision, count);
  if (!r.done)
    return notice('warn', 'One of the keys has changed. Nothing was deleted: review the keys and try again.');
  return notice(
    'good',
    'Deleted ' + keysOf(r.deleted) + ' at revision ' + r.revision + '. ',
    h('a', {href: link(r.revision - 1)}, 'View or restore the deleted keys'),
  );
}
