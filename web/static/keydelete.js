// Deletes all keys of a prefix.
import {planRemoval, removeAll} from './changes.js';
import {spell, word} from './keyname.js';
import {firstOf} from './time.js';
import {countOf, danger, h, notice, number, show, showResult} from './ui.js';

const named = 50; // keys that a deletion shows by name
const keysOf = n => countOf(n, 'key');

// A key with NUL has no shell form. It is left as it is, so that the dialog offers nothing to copy.
const commandFor = prefix => 'conclave del --prefix ' + (prefix.startsWith('-') ? '-- ' : '') + (word(prefix) ?? prefix);

function confirmDeletion(prefix, {keys, count}, plan, cluster) {
  const steps = plan.ranges.length;
  return danger(
    'Delete ' + keysOf(count),
    cluster,
    commandFor(prefix),
    h('p', null, 'All keys with the prefix ', h('code', null, spell(prefix)), ' will be deleted:'),
    h(
      'ul',
      {class: 'named', tabindex: 0, 'aria-label': 'Keys to delete'},
      keys.map(key => h('li', {class: 'key'}, spell(key))),
      count > keys.length && h('li', null, 'and ' + keysOf(count - keys.length) + ' more'),
    ),
    steps > 1 && h('p', null, `This takes ${steps} transactions. It stops if another client writes to the keys that are left.`),
    h('p', null, `They can be restored from revision ${plan.revision} until the history is compacted, except those with leases.`),
  );
}

// outcomeOf describes the result of removeAll.
function outcomeOf({done, deleted, revision, error}, count, restoreLink) {
  if (done && deleted === 0) return notice('info', 'Another client has deleted these keys already.');
  if (done) return notice('good', `Deleted ${keysOf(deleted)} at revision ${revision}. `, restoreLink);

  const progress = deleted > 0 && [`Deleted only ${number(deleted)} of ${keysOf(count)}. `, restoreLink, '. '];
  if (error) return notice('bad', progress, error.message);
  return notice('warn', progress || 'Nothing was deleted. ', 'A key was written after the preview: review the keys and try again.');
}

// eraseAll asks, and deletes the keys with a prefix. place has {cluster, link(revision), told, signal}: link makes the
// address of the keys as they were, told is the element for messages, and signal cancels the preview.
export async function eraseAll(prefix, {cluster, link, told, signal}) {
  try {
    const found = await firstOf(prefix, 0, named);
    if (!found.count) return showResult(told, notice('info', 'There are no keys to delete.'));

    const progress = count => show(told, notice('info', `Checking the keys: ${number(count)} of ${number(found.count)}.`));
    const plan = await planRemoval(prefix, found.revision, {signal, progress});
    show(told);
    if (!(await confirmDeletion(prefix, found, plan, cluster))) return;

    const result = await removeAll(plan);
    const before = plan.ranges.length > 1 ? plan.revision : result.revision - 1;
    showResult(told, outcomeOf(result, found.count, h('a', {href: link(before)}, 'View or restore the deleted keys')));
  } catch (error) {
    if (signal.aborted) show(told);
    else showResult(told, notice('bad', error.message));
  }
}
