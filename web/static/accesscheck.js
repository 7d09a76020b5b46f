// "Check access": whether a user may read or write keys. The member answers, with the code of conclave auth explain.
import {call} from './api.js';
import {unspell} from './keyname.js';
import {showSpaces} from './names.js';
import {rangeOf, scopes, shell, spanOf, words} from './ranges.js';
import {refresh} from './refresh.js';
import {command, h, notice, patch, quote, visible} from './ui.js';

const maxSuggestions = 1000;
const verbatim = {type: 'text', autocomplete: 'off', spellcheck: 'false'};

const typedForm = name => showSpaces(visible(name));
const options = (choices, chosen) => Object.entries(choices).map(([value, text]) => h('option', {value, selected: value === chosen}, text));

async function explain({user, verb, range}, signal) {
  try {
    return await call('conclave/access/explain', {user, write: verb === 'write', ...range}, {signal});
  } catch (error) {
    if (error.status !== 404 && error.status !== 501) throw error;
    throw new Error('This member is too old to answer. Run the command instead.', {cause: error});
  }
}

function answerOf({user, verb, range}, {exists, roles}) {
  const name = showSpaces(user);
  const access = verb + ' ' + words(spanOf(range), '');
  if (!exists) return notice('warn', `No such user: ${name}.`);
  if (!roles) return notice('warn', `No. ${name} cannot ${access}.`);
  return notice('good', `Yes. ${name} can ${access}, through role ${roles.map(showSpaces).join(' and ')}.`);
}

function commandOf({user, verb, range}) {
  const operation = verb === 'read' ? 'get' : 'put';
  return command(`conclave auth explain ${operation} ${shell(spanOf(range))} --user ${quote(user)}`);
}

// accessCheck returns {element, setUsers, again}. at has the parameters of the address, and mark changes them.
export function accessCheck(at, mark, signal) {
  const user = h('input', {...verbatim, list: 'users', value: at.who ?? '', placeholder: 'alice', 'aria-label': 'User'});
  const verb = h('select', {'aria-label': 'Read or write'}, options({read: 'read', write: 'write'}, at.do));
  const scope = h('select', {'aria-label': 'Range'}, options(scopes, at.scope ?? 'key'));
  const key = h('input', {...verbatim, class: 'key', value: at.key ?? '', placeholder: '/config/x', 'aria-label': 'Key'});
  const suggestions = h('datalist', {id: 'users'});
  const answer = h('div', {'aria-live': 'polite'});
  const line = h('div');
  let users = [];

  // question returns what the form asks, or null if it is incomplete.
  function question() {
    if (user.value === '' || (key.value === '' && scope.value !== 'all')) return null;

    const name = users.find(u => typedForm(u.name) === user.value)?.name ?? user.value;
    return {user: name, verb: verb.value, range: rangeOf(scope.value, unspell(key.value))};
  }

  async function load(attempt) {
    const asked = question();
    return asked && answerOf(asked, await explain(asked, attempt));
  }

  const result = refresh({signal, load, draw: message => patch(answer, message), stale: () => patch(answer), interval: 5000});

  function drawForm() {
    const asked = question();
    key.hidden = scope.value === 'all';
    patch(line, asked && commandOf(asked));
  }

  function ask(event) {
    event.preventDefault();
    mark({who: user.value, do: verb.value === 'read' ? '' : verb.value, scope: scope.value === 'key' ? '' : scope.value, key: key.value});
    drawForm();
    result.now();
  }

  function setUsers(list) {
    users = list;
    patch(suggestions, list.slice(0, maxSuggestions).map(u => h('option', {value: typedForm(u.name)})));
    drawForm();
  }

  const element = h('section', {class: 'card', 'aria-label': 'Check access'},
    h('h2', null, 'Check access'),
    h('form', {class: 'row filters', oninput: ask, onsubmit: ask}, h('span', null, 'Can'), user, verb, scope, key, suggestions),
    h('div', null, result.status, answer),
    line);
  return {element, setUsers, again: result.now};
}
