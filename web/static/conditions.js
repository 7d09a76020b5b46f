// The conditions in a cluster's status. Each is a row with its severity, remedies and a link.
import {linkFor} from './conditionpages.js';
import {badge, command, countOf, h, healthKind, localCommand, quote, statusIcon, unbroken, withCode} from './ui.js';

// The severities, in the order of the rows. A failure fails only conclave doctor, so it is a warning here.
const severities = [
  {names: ['unavailable'], label: 'Unavailable', kind: healthKind('unavailable')},
  {names: ['degraded'], label: 'Degraded', kind: healthKind('degraded')},
  {names: ['unknown'], label: 'Unknown', kind: healthKind('unknown')},
  {names: ['warning', 'failure'], label: 'Warning', kind: 'warn'},
  {names: ['note'], label: 'Note', kind: 'accent'},
];
const warning = severities.find(s => s.names.includes('warning'));
const severityOf = condition => severities.find(s => s.names.includes(condition.severity)) ?? warning;

// The status has only a detail for this, without a remedy.
const authenticationDisabled = {
  code: 'authentication-disabled',
  severity: 'warning',
  message: 'Authentication is disabled: anyone who can connect to the client port can read, change and delete all data',
  remedies: [
    {text: 'create the user root', command: ['conclave', 'user', 'add', 'root']},
    {text: 'then enable authentication', command: ['conclave', 'auth', 'enable']},
  ],
};

const isAuthentication = detail => detail.name === 'authentication';

// hasRow reports whether a detail of the status is among its conditions.
export const hasRow = detail => Boolean(detail.condition) || isAuthentication(detail);

// conditionsOf returns the conditions of a status, the most severe first. Those that affect clients list them.
export function conditionsOf({reasons = [], client_trouble: troubles = [], details = []}) {
  const all = [
    ...reasons.map(r => r.condition),
    ...troubles.map(t => ({...t.condition, clients: t.clients ?? []})),
    ...details.flatMap(d => d.condition ?? []),
  ];
  if (details.some(isAuthentication)) all.push(authenticationDisabled);

  const rank = condition => severities.indexOf(severityOf(condition));
  return all.sort((a, b) => rank(a) - rank(b));
}

// warningBadge counts the warnings among conditions. It is null if there are none.
export function warningBadge(conditions) {
  const count = conditions.filter(c => severityOf(c) === warning).length;
  return count > 0 ? badge('warn', statusIcon('warn'), countOf(count, 'warning')) : null;
}

// hasProblems reports whether any of the conditions is more than a note.
export const hasProblems = conditions => conditions.some(c => c.severity !== 'note');

// conditionRow shows a condition. It links only to a page that the user can open.
export function conditionRow(condition, session) {
  const {code = '', message = '', remedies = [], clients} = condition;
  const {label, kind} = severityOf(condition);
  const link = linkFor(code);
  const offered = link && session.canOpen(link.href);

  return h('li', {class: 'condition ' + kind, 'data-code': code, 'data-key': code},
    badge(kind, statusIcon(kind), label),
    h('div', null,
      clients ? troubleView(message, clients) : h('p', {class: 'message'}, remedies.length > 0 ? unbroken(message) : withCode(message)),
      remedies.length > 0 && h('ul', {class: 'remedies', 'aria-label': 'Remedies'}, remedies.map(remedyItem))),
    offered ? h('a', {href: link.href}, link.text) : null);
}

// troubleView shows what happened to clients, how often, and to which ones. The member sends the clients only to those who may see them.
function troubleView(message, clients) {
  const [, cause = message, frequency] = message.match(/^(.*) \((\d[^()]*)\)$/) ?? [];
  return [
    h('p', {class: 'message'}, unbroken(cause)),
    frequency && h('p', {class: 'hint'}, frequency),
    clients.length > 0 ?
      h('ul', {class: 'clients', 'aria-label': 'Most affected clients'}, clients.map(clientItem)) :
      h('p', {class: 'hint'}, 'To see which clients, you need the role root or the right “operate”.'),
  ];
}

function clientItem({user, address, count}) {
  return h('li', null,
    user ? h('span', null, 'User ', h('b', null, user)) : h('span', {class: 'muted'}, 'Unidentified client'),
    h('code', null, unbroken(address)),
    h('span', {class: 'muted'}, countOf(count, 'time')));
}

function remedyItem({text, command: words, on_host: onHost}) {
  if (!words) return h('li', null, unbroken(text));
  const line = words.map(quote).join(' ');
  return h('li', null, text && unbroken(text + ':'), onHost ? localCommand(line) : command(line));
}
