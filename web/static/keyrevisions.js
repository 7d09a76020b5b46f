// Chooses an earlier revision at which to view the keys.
import {firstOf, oldestRevision} from './time.js';
import {revisionAndTime, revisionAt, timeOf, zone} from './timeline.js';
import {h, notice, show} from './ui.js';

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
