// Certificates that the cluster has issued, its CAs, login rules and join tokens.
import {addClient} from './addclient.js';
import {call, proxy} from './api.js';
import {now as clock} from './clock.js';
import {preview} from './effect.js';
import {icon} from './icons.js';
import {tokenID} from './jointoken.js';
import {loginRules, loginWarning} from './loginrules.js';
import {badge, command, danger, h, notice, number, pagedTable, pageHeader, sectionHeader, show, showResult, table, visible, when} from './ui.js';

export const id = 'certificates', title = 'Certificates';
export const may = session => !session.auth || session.root;

const most = 25; // certificates that a dialog names
const noRule = '-'; // in the filter; no rule can have this name
const kinds = {client: 'user', server: 'server', peer: 'peer'};
const now = () => clock() / 1000;
const byName = new Intl.Collator(undefined, {numeric: true}).compare;

// Deleting a user revokes the certificates from its logins. Its other certificates can still connect.
const revoked = c => Boolean(c.revoked || c.nameless && c.login_rule);
const valid = c => !revoked(c) && !c.rejected && Number(c.not_after) > now();

// due tells whether a certificate needs attention. The members decide that if they can see its use. For
// a server's certificate, or from an older member, only the dates are known.
function due(c) {
  if (c.use) return Boolean(c.needs_attention);
  const end = Number(c.not_after), begun = Number(c.issued ?? 0) || end - 90 * 86400;
  return !c.login_rule && !Number(c.member) && valid(c) && end - now() < (end - begun) * 0.3;
}

const states = {
  current: ['Valid', valid],
  due: ['Due for renewal', due],
  unseen: ['Never seen', c => valid(c) && c.watched && !c.seen],
  revoked: ['Revoked', revoked],
  all: ['All', () => true],
};

function stateOf(c) {
  if (c.revoked) return badge('bad', 'Revoked ', when(c.revoked));
  if (Number(c.not_after) <= now()) return due(c) ? badge('bad', 'Expired in use') : badge('neutral', 'Expired');
  if (c.rejected) return badge('bad', c.rejected === 'ca-retired' ? 'CA retired' : 'Rejected after an eviction');
  if (c.nameless) return badge(revoked(c) ? 'bad' : 'warn', 'User deleted');
  if (c.use === 'replaced') return badge('neutral', 'Replaced');
  return due(c) ? badge('warn', 'Due for renewal') : badge('good', 'Valid');
}

// inUse tells whether conclave console connects with a certificate.
const inUse = c => Boolean(proxy?.certificate_serial) && BigInt('0x' + proxy.certificate_serial) === BigInt('0x' + c.serial);

const seenOf = c => Number(c.seen) ? when(c.seen) : c.watched ? 'never' : 'unknown';
const loading = () => h('p', {class: 'empty', role: 'status'}, 'Loading.');

// hex is an ID as commands show it.
const hex = id => BigInt(id).toString(16);

export function open(main, params, session) {
  let at = Object.fromEntries(params);
  const ended = new AbortController();
  const told = h('div', {'aria-live': 'polite'}), inventory = h('div', {class: 'stacked'}, loading()), authorities = h('div', {class: 'stacked'}, loading()), tokens = h('div', {class: 'stacked'}, loading());
  const nameOf = member => session.members.find(m => m.id === hex(member))?.name || hex(member);
  const holder = c => Number(c.member) ? nameOf(c.member) : c.subject || c.serial;
  const ask = (path, body) => call('conclave/' + path, body, {signal: ended.signal});
  // A change returns a message, or a list of a message and advice, or nothing if it was not made.
  const act = change => async () => {
    try {
      const [text, ...advice] = [await change()].flat();
      if (!text) return;
      showResult(told, notice('good', text), advice);
      load();
    } catch (e) {
      showResult(told, notice('bad', e.message));
    }
  };

  // part shows what a call answers, or why it cannot.
  const part = async (into, path, draw) => {
    try {
      const r = await ask(path);
      show(into, await draw(r));
    } catch (e) {
      if (e.name === 'AbortError') return;
      if (e.code === 12) return show(main, pageHeader(title), notice('info', 'The built-in CA is disabled. To enable it, restart each member with --adopt-ca and a cluster secret, and run conclave cert ca adopt. See “Secure a running cluster” in the manual.'));
      show(into, notice(e.denied ? 'warn' : 'bad', e.message));
    }
  };

  const revoke = c => async () => {
    const sure = await danger('Revoke certificate', session.cluster, 'conclave cert revoke ' + c.serial,
      h('p', null, 'The certificate of ', h('b', null, holder(c)), ', which expires ', when(c.not_after), ', will be rejected. Connections that use it are closed within two seconds.',
        inUse(c) && h('b', null, ' This console uses this certificate.')),
      h('p', null, c.member ? 'The member issues itself a new one automatically.' : 'This cannot be undone: its holder will need a new certificate.'),
      c.login_rule && h('p', null, 'It was issued by ' + c.by + '.'),
      preview({revoke: {serial: c.serial}}).element);
    if (!sure) return '';
    const {login_rules: rules} = await ask('certificates/revoke', {serial: c.serial});
    return ['Revoked the certificate of ' + holder(c) + '.', loginWarning(rules)];
  };

  const cells = c => [
    [h('b', null, holder(c)), inUse(c) && [' ', badge('accent', 'This console')]], kinds[c.profile] ?? 'unknown', when(c.not_after), stateOf(c), seenOf(c),
    h('div', {class: 'issued-by'}, c.by || 'unknown'), c.issued_on?.name || 'unknown',
    !revoked(c) && (Number(c.not_after) > now() || due(c)) && h('button', {type: 'button', class: 'quiet bad small', 'aria-label': 'Revoke the certificate of ' + holder(c), onclick: act(revoke(c))}, 'Revoke')];

  const drawInventory = async ({certificates = [], login_rules: rules = []}) => {
    await session.known; // the names of members
    certificates.sort((a, b) => a.not_after - b.not_after || byName(holder(a), holder(b)));
    const rows = h('div'), late = certificates.filter(due).length;
    // The certificates of a removed rule are listed until they expire.
    const ruleNames = [...new Set([...rules.map(r => r.rule.name), ...certificates.map(c => c.login_rule), at.rule])].filter(name => name && name !== noRule).sort(byName);
    const option = (value, text, chosen) => h('option', {value, selected: value === chosen}, text);
    const search = h('input', {type: 'search', size: 28, value: at.name ?? '', placeholder: 'Name, issuer or serial number', 'aria-label': 'Filter certificates', oninput: () => fill()});
    const state = h('select', {'aria-label': 'State', onchange: () => fill()}, Object.entries(states).map(([v, [text]]) => option(v, text, at.state)));
    const rule = h('select', {'aria-label': 'Login rule', onchange: () => fill()},
      option('', 'Any origin'), option(noRule, 'Not from a login', at.rule), ruleNames.map(name => option(name, 'Rule ' + name, at.rule)));
    const fill = () => {
      at = {...(search.value && {name: search.value}), ...(state.value !== 'current' && {state: state.value}), ...(rule.value && {rule: rule.value})};
      session.mark(at);
      const text = search.value.toLowerCase();
      const ofRule = certificates.filter(c => !at.rule || (c.login_rule ?? noRule) === at.rule);
      for (const o of state.options) o.text = states[o.value][0] + ' (' + number(ofRule.filter(states[o.value][1]).length) + ')';
      const matches = c => !text || (c.searched ??= visible([holder(c), c.subject, c.by, c.serial].join(' ')).toLowerCase()).includes(text);
      show(rows, pagedTable(['Name', 'Type', 'Expires', 'State', 'Last seen', 'Issued by', 'Issued on', ''], ofRule.filter(states[state.value][1]).filter(matches), cells,
        certificates.length === 0 ? 'No certificates have been issued yet.' : 'No matching certificates.'));
    };
    const selectRule = name => {
      [search.value, state.value, rule.value] = ['', 'current', name];
      fill();
      rule.focus();
      rows.scrollIntoView({block: 'nearest'});
    };
    fill();
    return [
      late === 0 ? notice('good', 'No certificates are due for renewal.') :
        notice('warn', number(late) + (late === 1 ? ' certificate has' : ' certificates have') + ' expired or will expire soon. To list them, select the state “Due for renewal”.'),
      loginRules(rules, session, selectRule), sectionHeader('Issued certificates', search, (ruleNames.length > 0 || at.rule) && rule, state), rows];
  };

  const retire = async () => {
    const {certificates: old = []} = await ask('ca/retire', {});
    const certificates = old.filter(c => c.use !== 'replaced');
    const sure = await danger('Retire old CAs', session.cluster, 'conclave cert ca retire',
      certificates.length === 0 ? h('p', null, 'No certificates from the old CAs are still in use.') : [
        h('p', null, certificates.length + ' certificates will no longer be trusted. Renew them and restart their programs first:'),
        h('ul', {class: 'named', tabindex: 0, 'aria-label': 'Affected certificates'}, certificates.slice(0, most).map(c => h('li', null, c.subject || c.serial)), certificates.length > most && h('li', null, 'and ' + (certificates.length - most) + ' more'))],
      h('p', null, 'Go programs reread their certificate but not ca.pem. Restart each one after its renewal, before you continue.'));
    if (!sure) return '';
    await ask('ca/retire', {confirmed: true});
    return 'Retired the old CAs.';
  };

  const drawAuthorities = async ({cas = [], members = [], secret, recovery_key: recovery}) => {
    await session.known; // the names of members
    const newest = cas.at(-1)?.generation, counting = cas.filter(c => !Number(c.retired));
    const behind = members.filter(m => m.generation !== newest);
    members.sort((a, b) => byName(nameOf(a.id), nameOf(b.id)));
    return [
      table(['CAs', 'State', 'Created', 'Expires', 'Valid certificates'], cas.map(c => [[h('b', null, 'Generation ' + c.generation), c.root && ', under ' + c.root],
        Number(c.retired) ? badge('neutral', 'Retired ', when(c.retired)) : c.generation === newest ? badge('good', 'Active') : badge('warn', 'Trusted until retired'),
        when(c.created), when(c.not_after), c.certificates ?? 0])),
      table(['Member', 'Certificate from', 'Host key'], members.map(m => [h('b', null, nameOf(m.id)), m.generation === newest ? 'current CAs' : badge('warn', 'Generation ' + (m.generation ?? 'unknown')),
        m.host_key ? 'yes' : badge('warn', 'Not registered')])),
      h('p', null, Number(secret) ? ['Hosts can join with the cluster secret, created ', when(secret), '.'] : 'There is no cluster secret: hosts join with a token.', ' ',
        Number(recovery) ? ['A recovery key was created ', when(recovery), '.'] : 'There is no recovery key.'),
      h('p', null, 'To rotate the CAs, run:'), command('conclave cert ca rotate'),
      counting.length > 1 && (behind.length > 0 ? notice('info', 'The old CAs can be retired once all members have certificates from the new ones.') :
        h('button', {type: 'button', class: 'bad', onclick: act(retire)}, 'Retire old CAs'))];
  };

  const drawTokens = ({tokens: list = []}) =>
    table(['For', 'Created by', 'Expires', 'State', ''], list.map(t => {
      const open = !Number(t.used) && !Number(t.revoked) && Number(t.not_after) > now(), name = t.user || t.name, serial = tokenID(t);
      return [[h('b', null, name), t.user ? '' : ' (member)'], t.by || 'unknown', when(t.not_after),
        Number(t.revoked) ? badge('neutral', 'Revoked ', when(t.revoked)) : Number(t.used) ? badge('good', 'Used ', when(t.used)) :
          open ? badge('warn', 'Unused') : badge('neutral', 'Expired'),
        open && h('button', {type: 'button', class: 'quiet bad small', 'aria-label': 'Revoke the join token for ' + name, onclick: act(async () => {
          if (!await danger('Revoke token', session.cluster, 'conclave join-token revoke ' + serial, h('p', null, 'The token for ', h('b', null, name), ' can no longer be used to obtain a certificate.'))) return '';
          await ask('join-tokens/revoke', {id: t.id});
          return 'Revoked the join token for ' + name + '.';
        })}, 'Revoke')];
    }), 'No join tokens. Add a client to create one.');

  const load = () => {
    part(inventory, 'certificates/list', drawInventory);
    part(authorities, 'ca/status', drawAuthorities);
    part(tokens, 'join-tokens/list', drawTokens);
  };
  show(main,
    pageHeader(title, 'Issued by the built-in CA, sorted by expiry.', h('button', {type: 'button', class: 'primary', onclick: act(() => addClient(session))}, icon('plus'), 'Add a client')),
    told, h('section', {'aria-label': 'Inventory'}, inventory),
    h('section', {'aria-label': 'Join tokens'}, sectionHeader('Join tokens'), tokens),
    h('section', {'aria-label': 'CAs'}, sectionHeader('Certificate authorities'), authorities));
  load();
  return () => ended.abort();
}
