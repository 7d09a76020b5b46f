// The effect of a change of access. The member computes it, as it does for --dry-run.
import {call} from './api.js';
import {command, h, notice, number} from './ui.js';

const shown = 20; // findings, and details of each
const timeout = 10000; // milliseconds

const sentence = text => text[0].toUpperCase() + text.slice(1);
const rest = items => items.length > shown && h('li', null, 'And ' + number(items.length - shown) + ' more.');

// rank puts what must not be missed before the findings that may be cut off.
function rank({kind, irreversible, commands, surprise}) {
  if (kind === 'lockout') return 0;
  if (irreversible || commands) return 1;
  return surprise ? 2 : 3;
}

function finding({kind, text, details = [], advice, commands = [], surprise, irreversible}) {
  const level = kind === 'lockout' || irreversible ? 'bad' : surprise && 'warn';
  return h('li', null, level ? notice(level, sentence(text)) : sentence(text),
    details.length > 0 && h('ul', null, details.slice(0, shown).map(line => h('li', null, line)), rest(details)),
    advice && h('p', null, sentence(advice)), commands.length > 0 && command(commands));
}

const list = findings => h('ul', {class: 'effect'}, findings.slice(0, shown).map(finding), rest(findings));

// With these gRPC codes, the member says that it would refuse one of the changes: invalid argument, failed precondition.
const refusalCodes = [3, 9];

// preview resolves to the effect of the changes of a request to access/preview: {findings}, {refusal} if they cannot be
// made, or {failure} if the effect is unknown.
export async function preview(changes) {
  if (changes.length === 0) return {findings: []};

  try {
    const {findings} = await call('conclave/access/preview', {changes}, {signal: AbortSignal.timeout(timeout)});
    return {findings: findings.sort((a, b) => rank(a) - rank(b))};
  } catch (error) {
    return refusalCodes.includes(error.code) ? {refusal: error.message} : {failure: error.message};
  }
}

// effectOf shows the result of preview, or that it is still null.
export function effectOf(result) {
  if (!result) return h('p', {class: 'hint'}, 'Computing the effect.');
  if (result.refusal) return notice('warn', 'This change is not possible: ' + result.refusal);
  if (!result.findings) return notice('warn', 'Cannot preview this change: ' + result.failure);
  return [h('p', {class: 'hint'}, 'If you make this change:'), list(result.findings)];
}

// These findings list a user's credentials. A user who keeps obtaining more must not be able to delay its own deletion.
const credentialKinds = ['certificates', 'other-credentials', 'obtained'];

// announcementOf returns the parts of a preview that must still hold when the change is confirmed.
export const announcementOf = ({findings}) => findings?.map(({kind, text, details}) => [text, !credentialKinds.includes(kind) && details]);

// followUpOf shows what is left to do after the change of a preview.
export function followUpOf({findings = []}) {
  const open = findings.filter(f => f.commands && f.kind !== 'lockout');
  return open.length > 0 && list(open);
}
