// Revoking certificates and join tokens, and retiring CAs. Each resolves to what actionsOf in changedialog.js expects.
import {call, proxy} from './api.js';
import {change} from './changedialog.js';
import {tokenID} from './jointoken.js';
import {loginWarning} from './loginrules.js';
import {showSpaces} from './names.js';
import {step} from './steps.js';
import {command, countOf, h, notice, quote, when} from './ui.js';

const maxNamed = 25; // certificates in a dialog

// inUse tells whether conclave console connects with a certificate.
export const inUse = c => Boolean(proxy?.certificate_serial) && BigInt('0x' + proxy.certificate_serial) === BigInt('0x' + c.serial);

export async function revokeCertificate(c, holder, session) {
  const fields = [
    h('p', null, 'The certificate of ', h('b', null, holder), ', which expires ', when(c.not_after), ', will be rejected. ',
      'Connections that use it are closed within two seconds.', inUse(c) && h('b', null, ' This console uses this certificate.')),
    h('p', null,
      c.member ? 'The member issues itself a new one automatically.' : 'This cannot be undone: its holder will need a new certificate.'),
    c.login_rule && h('p', null, `It was issued by ${c.by}.`),
  ];
  const plan = () => ({
    steps: [step('revoke the certificate', 'revoke', {serial: c.serial})],
    line: 'conclave cert revoke --only ' + c.serial,
  });
  const made = await change({title: 'Revoke certificate', dangerIn: session, fields, plan});
  return made && [`Revoked the certificate of ${holder}.`, loginWarning(made.response.login_rules)];
}

// tokenHolder returns the name of the user or member that a join token is for.
export const tokenHolder = token => showSpaces(token.user || token.name);

// usedTokenAdvice says how to remove the access that a token has given.
const usedTokenAdvice = token => [
  notice('warn', 'The token was already used, and its certificate stays valid. If the wrong client or host used it, run:'),
  command(token.user ? 'conclave cert revoke --user ' + quote(token.user) : 'conclave member evict ' + quote(token.name)),
];

export async function revokeToken(token, session) {
  const read = signal => call('conclave/join-tokens/list', {}, {signal});
  const plan = ({tokens = []}) => {
    if (tokens.some(t => t.id === token.id && t.used)) return {notes: () => usedTokenAdvice(token)};
    return {
      steps: [step('revoke the join token', 'revoke_join_token', {id: token.id})],
      notes: () => h('p', null, 'The token for ', h('b', null, tokenHolder(token)), ' can no longer be used to obtain a certificate.'),
      line: 'conclave join-token revoke ' + tokenID(token),
    };
  };
  const made = await change({title: 'Revoke token', dangerIn: session, read, plan});
  return made && [`Revoked the join token for ${tokenHolder(token)}.`, made.response.token.used && usedTokenAdvice(token)];
}

function affectedList(certificates) {
  if (certificates.length === 0) return h('p', null, 'No certificates from the old CAs are still in use.');
  return [
    h('p', null, countOf(certificates.length, 'certificate'), ' will no longer be trusted. Renew them and restart their programs first:'),
    h('ul', {class: 'named', tabindex: 0, 'aria-label': 'Affected certificates'},
      certificates.slice(0, maxNamed).map(c => h('li', null, showSpaces(c.subject || c.serial))),
      certificates.length > maxNamed && h('li', null, `and ${certificates.length - maxNamed} more`)),
  ];
}

export async function retireCAs(session) {
  // An unconfirmed ca/retire is not a preview: it retires the CAs if no certificate depends on them.
  const read = signal => call('conclave/ca/status', {}, {signal});
  const send = () => call('conclave/ca/retire', {confirmed: true}, {signal: AbortSignal.timeout(30000)});

  const plan = ({cas, old_certificates: old = [], warnings = []}) => {
    const affected = old.filter(c => c.use !== 'replaced');
    return {
      steps: [{text: 'retire the old CAs', send}],
      notes: () => [
        affectedList(affected),
        warnings.map(warning => notice('warn', warning)),
        h('p', null, 'Go programs reread their certificate but not ca.pem. Restart each one after its renewal, before you continue.'),
      ],
      facts: [cas.length, affected.map(c => c.serial), warnings],
      line: 'conclave cert ca retire',
    };
  };
  const made = await change({title: 'Retire old CAs', dangerIn: session, read, plan});
  return made && 'Retired the old CAs.';
}
