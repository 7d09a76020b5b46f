// The effect of a change of access. The member computes it, as it does for --dry-run.
import {call} from './api.js';
import {command, h, notice, number, show} from './ui.js';

const shown = 20; // findings, and details of each
const timeout = 10000; // milliseconds

const sentence = text => text[0].toUpperCase() + text.slice(1);
const rest = items => items.length > shown && h('li', null, 'And ' + number(items.length - shown) + ' more.');

// rank puts what must not be missed before the findings that may be cut off.
const rank = f => f.kind === 'lockout' ? 0 : f.irreversible || f.commands ? 1 : f.surprise ? 2 : 3;

function finding({kind, text, details = [], advice, commands = [], surprise, irreversible}) {
  const level = kind === 'lockout' || irreversible ? 'bad' : surprise && 'warn';
  return h('li', null, level ? notice(level, sentence(text)) : sentence(text),
    details.length > 0 && h('ul', null, details.slice(0, shown).map(line => h('li', null, line)), rest(details)),
    advice && h('p', null, sentence(advice)), commands.length > 0 && command(commands));
}

const list = findings => h('ul', {class: 'effect'}, findings.slice(0, shown).map(finding), rest(findings));

// preview returns {element, loaded, followUp} for the changes of a request to access/preview. loaded resolves
// when the element shows their effect, or why it is unknown. followUp() shows what is left to do after the change.
export function preview(...changes) {
  const element = h('div', {'aria-live': 'polite'}, h('p', {class: 'hint'}, 'Computing the effect.'));
  let findings = [];
  const loaded = call('conclave/access/preview', {changes}, {signal: AbortSignal.timeout(timeout)}).then(response => {
    findings = response.findings.sort((a, b) => rank(a) - rank(b));
    show(element, h('p', {class: 'hint'}, 'If you make this change:'), list(findings));
  }).catch(e => {
    show(element, notice('warn', 'Cannot preview this change: ' + e.message));
  });
  const followUp = () => {
    const open = findings.filter(f => f.commands && f.kind !== 'lockout');
    return open.length > 0 && list(open);
  };
  return {element, loaded, followUp};
}
