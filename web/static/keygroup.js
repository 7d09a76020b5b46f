// What is done with all keys of a prefix: look at them as they were, and revert them.
import {spell, word} from './keyname.js';
import {preview, revert} from './revert.js';
import {firstOf, oldestRevision} from './time.js';
import {revisionAndTime, revisionAt, timeOf, zone} from './timeline.js';
import {countOf, danger, h, notice, number, show} from './ui.js';

const keysOf = n => countOf(n, 'key');

const commandFor = (verb, prefix, more = '') => {
  const key = word(prefix);
  return key === null
    ? '(no equivalent command: the name contains a NUL byte)'
    : 'conclave ' + verb + ' --prefix' + more + ' ' + (key.startsWith('-') ? '-- ' : '') + (prefix ? key : "''");
};

// confirmRevert shows a plan, and resolves to whether the user accepts it.
function confirmRevert(plan, cluster) {
  return danger(
    'Revert ' + keysOf(plan.total),
    cluster,
    commandFor('revert', plan.prefix, ' --to-rev ' + plan.target),
    h(
      'p',
      null,
      `Reverting to revision ${plan.target}`,
      timeOf(plan.target, ' of '),
      ` will create ${number(plan.create)}, change ${number(plan.change)}`,
      ` and delete ${keysOf(plan.delete)}:`,
    ),
    h(
      'ul',
      {class: 'named', tabindex: 0, 'aria-label': 'Keys to revert'},
      plan.keys.map(k => h('li', {class: 'key'}, k.kind + ' ' + spell(k.name))),
      plan.total > plan.keys.length && h('li', null, 'and ' + keysOf(plan.total - plan.keys.length) + ' more'),
    ),
    h('p', null, `Keys that change after revision ${plan.base} are skipped.`, leasedNote(plan)),
  );
}

const leasedNote = plan => (plan.leased ? ` Left alone because of leases: ${keysOf(plan.leased)}.` : '');

// revertAll previews and reverts the keys with a prefix, and reports in the element told.
async function revertAll(prefix, target, cluster, link, told) {
  show(told, 'Comparing the keys.');
  const plan = await preview(prefix, target, (await firstOf(prefix, 0, 1)).revision);
  if (!plan.total) return show(told, 'There is nothing to revert.', leasedNote(plan));
  show(told);
  if (!(await confirmRevert(plan, cluster))) return;
  const result = {written: 0, skipped: 0, names: []};
  let failure = '';
  try {
    await revert(plan, result, () => show(told, `${number(result.written + result.skipped)} of ${number(plan.total)} done.`));
  } catch (e) {
    failure = `The revert is incomplete: ${e.message}. Revert again to continue. `;
  }
  const names = result.names.map(spell).join(', ') + (result.skipped > result.names.length ? ' and more' : '');
  show(
    told,
    failure + `Reverted ${keysOf(result.written)}.`,
    result.skipped > 0 && ` Skipped ${keysOf(result.skipped)} that changed after the preview: ${names}.`,
    leasedNote(plan),
    result.written > 0 && [' To undo this, revert to ', h('a', {href: link(plan.base)}, 'revision ' + plan.base), '.'],
    result.written > 0 && result.skipped > 0 && ' That would also revert the skipped keys.',
  );
}

// pastNotice stands above keys as of a revision. link returns the address of another revision, 0 for the current one.
export function pastNotice(prefix, revision, write, cluster, link) {
  const told = h('span', {role: 'status'});
  const onclick = async () => {
    back.disabled = true;
    await revertAll(prefix, revision, cluster, link, told).catch(e => show(told, e.message));
    back.disabled = false;
    if (document.activeElement === document.body) back.focus(); // a disabled button loses the focus
  };
  const back = h('button', {type: 'button', onclick}, 'Revert to this revision');
  return notice(
    'warn',
    'Viewing keys at revision ' + revision,
    timeOf(revision, ', written at '),
    '. ',
    h('span', {class: 'row'}, h('a', {href: link(0)}, 'Back to the current revision'), write && back, told),
  );
}

// revisionForm asks for an earlier revision, between the oldest that there is and now, or for a time.
export function revisionForm(prefix, revision, go) {
  const input = h('input', {
    type: 'number',
    min: 1,
    step: 1,
    required: true,
    'aria-label': 'Revision',
    value: revision || '',
  });
  const slide = h('input', {
    type: 'range',
    min: 1,
    step: 1,
    'aria-label': 'Revision, from the oldest to the newest',
    oninput: () => {
      input.value = slide.value;
    },
  });
  const selected = h('p', {class: 'hint'});
  const describe = () => show(selected, input.value && input.validity.valid && ['Selected: ', revisionAndTime(input.value), '.']);
  const told = h('p', {class: 'hint', role: 'status'}, 'Finding the oldest revision.');
  Promise.all([oldestRevision(prefix), firstOf(prefix, 0, 1)]).then(
    ([oldest, now]) => {
      for (const i of [slide, input]) [i.min, i.max] = [oldest, now.revision];
      slide.value = revision || now.revision;
      input.value = slide.value;
      show(
        told,
        'Available revisions: ' + oldest,
        timeOf(oldest, ' of '),
        ' to ' + now.revision + '.',
        oldest > 1 && ' Earlier revisions are compacted.',
      );
      describe();
    },
    e => show(told, e.message),
  );
  const time = h('input', {type: 'datetime-local', step: 1, required: true});
  const refused = h('div', {'aria-live': 'polite'});
  const form = (chosen, ...fields) => {
    const onsubmit = async event => {
      event.preventDefault();
      try {
        go(await chosen());
      } catch (e) {
        show(refused, notice('bad', e.message));
      }
    };
    return h('form', {onsubmit}, fields);
  };
  return h(
    'div',
    {class: 'edit'},
    h('h2', null, 'Keys at an earlier revision'),
    form(
      () => Number(input.value),
      h('div', {class: 'row', oninput: describe}, slide, input, h('button', {type: 'submit', class: 'primary'}, 'Show')),
      selected,
      told,
    ),
    form(
      () => revisionAt(time.value),
      h('label', {class: 'field'}, h('span', null, `Or at a time (${zone})`), time),
      h('button', {type: 'submit'}, 'Show at this time'),
    ),
    refused,
  );
}
