// Login rules, which grant certificates for OIDC tokens. The console shows them, and commands change them.
import {showSpaces} from './names.js';
import {badge, command, countOf, h, notice, number, pagedTable, quote, sectionHeader, unbroken} from './ui.js';

// lifetime is a number of seconds in the largest unit that divides it.
function lifetime(seconds) {
  const [unit, length] = [['day', 86400], ['hour', 3600], ['minute', 60], ['second', 1]].find(([, l]) => seconds % l === 0);
  return countOf(seconds / length, unit);
}

// loginRules shows the login_rules of a response, or nothing if there are none. select(name) shows the
// certificates of one, and paging is that of pagedTable.
export function loginRules(list, session, select, paging) {
  const cells = ({rule, certificates = 0}) => [
    h('b', null, rule.name),
    [h('div', null, showSpaces(rule.user)), rule.allow_root && badge('warn', 'Root allowed')],
    [h('div', null, unbroken(rule.issuer)), h('div', {class: 'hint'}, 'Audience: ' + rule.audience)],
    h('ul', {class: 'plain'}, Object.entries(rule.claims ?? {}).map(([name, value]) => h('li', null, h('code', null, h('span', {class: 'muted'}, name + '='), showSpaces(value))))),
    lifetime(Number(rule.lifetime_seconds)),
    [h('button', {type: 'button', class: 'quiet small', title: 'Show the valid certificates of ' + rule.name, onclick: () => select(rule.name)}, number(certificates) + ' of ' + number(rule.max_certificates)),
      certificates >= rule.max_certificates && h('div', null, badge('warn', 'At the limit'))]];
  const rowOf = status => ({key: status.rule.name, cells: cells(status)});
  return list.length > 0 && h('section', {class: 'login-rules', 'aria-label': 'Login rules'},
    sectionHeader('Login rules', h('span', {class: 'hint'}, 'A matching OIDC token obtains a certificate of the user.')),
    !session.auth && notice('warn', 'While authentication is disabled, all logins are refused and their certificates are rejected.'),
    pagedTable(['Rule', 'User', 'Issuer', 'Claims', 'Lifetime', 'Certificates'], list, rowOf, undefined, paging));
}

// loginWarning says, after a revocation, which rules let the caller back in.
export const loginWarning = (names = []) => names.map(name => [
  notice('warn', 'Login rule ', h('b', null, name), ' lets the caller obtain a new certificate. To prevent that, remove the rule, which revokes all its certificates:'),
  command('conclave login-rule remove ' + quote(name))]);
