// Certificates that the cluster has issued, its CAs, login rules and join tokens.
import {addClient} from './addclient.js';
import {call, proxy} from './api.js';
import {preview} from './effect.js';
import {icon} from './icons.js';
import {tokenID} from './jointoken.js';
import {loginRules, loginWarning} from './loginrules.js';
import {due, expired, memberID, overdue, revoked, valid} from './renewal.js';
import {may} from './rights.js';
import {badge, command, countOf, danger, h, notice, number, pagedTable, pageHeader, sectionHeader, show, showResult, table, visible, when} from './ui.js';

export const id = 'certificates', title = 'Certificates';
export const needs = 'readAccess';

const most = 25; // certificates that a dialog names
const noRule = '-'; // in the filter; no rule can have this name
const byName = new Intl.Collator(undefined, {numeric: true}).compare;

const states = {
  current: ['Valid', valid],
  due: ['Due for renewal', due],
  unseen: ['Never seen', c => valid(c) && c.watched && !c.seen],
  revoked: ['Revoked', revoked],
  all: ['All', () => true],
};

function stateOf(c) {
  if (c.revoked) return badge('bad', 'Revoked ', when(c.revoked));
  if (expired(c)) return due(c) ? badge('bad', 'Expired in use') : badge('neutral', 'Expired');
  if (c.rejected) return badge('bad', c.rejected === 'ca-retired' ? 'CA retired' : 'Rejected after an eviction');
  if (c.nameless) return badge(revoked(c) ? 'bad' : 'warn', 'User deleted');
  if (c.use === 'replaced') return badge('neutral', 'Replaced');
  return due(c) ? badge('warn', 'Due for renewal') : badge('good', 'Valid');
}

// inUse tells whether conclave console connects with a certificate.
const inUse = c => Boolean(proxy?.certificate_serial) && BigInt('0x' + proxy.certificate_serial) === BigInt('0x' + c.serial);

const seenOf = c => Number(c.seen) ? when(c.seen) : c.watched ? 'never' : 'unknown';
const loading = () => h('p', {class: 'empty', role: 'status'}, 'Loading.');

// renewalOf is the state of a member's certificates: of each type, the one that expires last counts.
function renewalOf(certificates) {
  const newest = [...new Map(certificates.filter(valid).map(c => [c.profile, c])).values()];
  if (newest.length === 0) return badge('warn', 'No valid certificate');
  const late = newest.find(overdue);
  return late ? [badge('warn', 'Renewal overdue'), h('span', null, 'expires ', when(late.not_after))] : badge('good', 'Renews automatically');
}

const byExpiry = (a, b) => a.not_after - b.not_after;

export function open(main, params, session) {
  let at = Object.fromEntries(params);
  const ended = new AbortController();
  const editable = may(session, 'changeAccess'), showsCAs = may(session, 'manageCAs');
  const told = h('div', {'aria-live': 'polite'}), logins = h('div', {class: 'stacked'});
  const [clients, tokens, members, authorities] = Array.from({length: 4}, () => h('div', {class: 'stacked'}, loading()));
  const nameOf = id => session.members.find(m => m.ID === id)?.name;
  const holder = c => Number(c.member) ? nameOf(c.member) || 'member ' + memberID(c.member) : c.subject || c.serial;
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

  // part shows a response, or why there is none.
  const part = async (into, response, draw) => {
    try {
      const r = await response;
      await session.known; // the names of members, and the flags of commands
      show(into, await draw(r));
    } catch (e) {
      if (e.name === 'AbortError') return;
      if (e.code === 12) return show(main, pageHeader(title), notice('info', 'The built-in CA is disabled. To enable it, restart each member with --adopt-ca and a cluster secret, and run conclave cert ca adopt. See “Secure a running cluster” in the manual.'));
      show(into, notice(e.denied ? 'warn' : 'bad', e.message));
    }
  };

  const revoke = c => async () => {
    const sure = await danger('Revoke certificate', session.cluster, 'conclave cert revoke --only ' + c.serial,
      h('p', null, 'The certificate of ', h('b', null, holder(c)), ', which expires ', when(c.not_after), ', will be rejected. Connections that use it are closed within two seconds.',
        inUse(c) && h('b', null, ' This console uses this certificate.')),
      h('p', null, c.member ? 'The member issues itself a new one automatically.' : 'This cannot be undone: its holder will need a new certificate.'),
      c.login_rule && h('p', null, 'It was issued by ' + c.by + '.'),
      preview({revoke: {serial: c.serial}}).element);
    if (!sure) return '';
    const {login_rules: rules} = await ask('certificates/revoke', {serial: c.serial});
    return ['Revoked the certificate of ' + holder(c) + '.', loginWarning(rules)];
  };

  const revokeButton = (c, name) => editable && !revoked(c) && (!expired(c) || due(c)) &&
    h('button', {type: 'button', class: 'quiet bad small', 'aria-label': `Revoke the ${name} of ${holder(c)}`, onclick: act(revoke(c))}, 'Revoke');

  const cells = c => [
    [h('b', null, holder(c)), c.profile === 'server' && [' ', badge('neutral', 'Server')], inUse(c) && [' ', badge('accent', 'This console')]],
    stateOf(c), when(c.not_after), seenOf(c),
    [h('span', {class: 'issued-by'}, c.by || 'unknown'), c.issued_on?.name && h('span', {class: 'muted'}, ' on host ' + c.issued_on.name)],
    revokeButton(c, 'certificate')];

  const drawClients = ({certificates: all = [], login_rules: rules = []}) => {
    const certificates = all.filter(c => !Number(c.member)).sort((a, b) => byExpiry(a, b) || byName(holder(a), holder(b)));
    const rows = h('div'), late = certificates.filter(due).length;
    // The certificates of a removed rule are listed until they expire.
    const ruleNames = [...new Set([...rules.map(r => r.rule.name), ...certificates.map(c => c.login_rule), at.rule])].filter(name => name && name !== noRule).sort(byName);
    const option = (value, text, chosen) => h('option', {value, selected: value === chosen}, text);
    const search = h('input', {type: 'search', value: at.name ?? '', placeholder: 'Filter', title: 'Name, issuer or serial number', 'aria-label': 'Filter certificates', oninput: () => fill()});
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
      show(rows, pagedTable(['Name', 'State', 'Expires', 'Last seen', 'Issued by', ''], ofRule.filter(states[state.value][1]).filter(matches), cells,
        certificates.length === 0 ? 'No client has a certificate yet.' : 'No matching certificates.'));
    };
    const selectRule = name => {
      [search.value, state.value, rule.value] = ['', 'current', name];
      fill();
      rule.focus();
      rows.scrollIntoView({block: 'nearest'});
    };
    fill();
    show(logins, loginRules(rules, session, selectRule));
    return [
      late > 0 && notice('warn', number(late) + (late === 1 ? ' certificate has' : ' certificates have') + ' expired or will expire soon. To list them, select the state “Due for renewal”.'),
      sectionHeader('Clients', search, (ruleNames.length > 0 || at.rule) && rule, state), rows];
  };

  // drawMembers has a row for each member, and then for each removed one that still has a valid certificate.
  // trust is the state of the CAs, or null for a user who may not read it.
  const drawMembers = ([{certificates: all = []}, trust]) => {
    const {cas = [], members: current = []} = trust ?? {members: session.members.map(m => ({id: m.ID}))};
    const issued = all.filter(c => Number(c.member)).sort(byExpiry);
    const row = (id, name, state) => {
      const own = issued.filter(c => c.member === id && !expired(c));
      return [name, state(own), own.length > 0 && h('details', null, h('summary', null, countOf(own.length, 'certificate')),
        h('ul', {class: 'plain'}, own.map(c => h('li', null, `${c.profile ?? 'unknown'}, `, valid(c) ? ['expires ', when(c.not_after)] : stateOf(c), ' ', revokeButton(c, c.profile + ' certificate')))))];
    };
    const label = id => nameOf(id) ? h('b', null, nameOf(id)) : h('code', {class: 'unbroken'}, memberID(id));
    const warnings = m => [
      m.generation !== cas.at(-1)?.generation && badge('warn', m.generation ? 'From CA generation ' + m.generation : 'CA generation unknown'),
      !m.host_key && badge('warn', 'No host key')];
    const present = m => row(m.id, label(m.id), own => h('div', {class: 'row'}, renewalOf(own), trust && warnings(m)));
    const removed = new Set(issued.filter(valid).map(c => c.member).filter(id => !current.some(m => m.id === id)));

    return table(['Member', 'State', 'Certificates'], [
      ...current.toSorted((a, b) => byName(nameOf(a.id) ?? '', nameOf(b.id) ?? '')).map(present),
      ...[...removed].map(id => row(id, label(id), () => badge('neutral', 'Removed')))]);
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

  const drawAuthorities = ({cas = [], members: current = [], secret, recovery_key: recovery}) => {
    const newest = cas.at(-1)?.generation, counting = cas.filter(c => !Number(c.retired));
    const behind = current.filter(m => m.generation !== newest);
    return [
      table(['CAs', 'State', 'Created', 'Expires'], cas.map(c => [[h('b', null, 'Generation ' + c.generation), c.root && ', under ' + c.root],
        Number(c.retired) ? badge('neutral', 'Retired ', when(c.retired)) : c.generation === newest ? badge('good', 'Active') : badge('warn', 'Trusted until retired'),
        when(c.created), when(c.not_after)])),
      h('p', null, Number(secret) ? ['Hosts can join with the cluster secret, created ', when(secret), '.'] : 'There is no cluster secret: hosts join with a token.', ' ',
        Number(recovery) ? ['A recovery key was created ', when(recovery), '.'] : 'There is no recovery key.', ' To rotate the CAs, run:'),
      command('conclave cert ca rotate'),
      counting.length > 1 && (behind.length > 0 ? notice('info', 'The old CAs can be retired once all members have certificates from the new ones.') :
        h('button', {type: 'button', class: 'bad', onclick: act(retire)}, 'Retire old CAs'))];
  };

  const drawTokens = ({tokens: list = []}) => list.length > 0 && [sectionHeader('Join tokens'),
    table(['For', 'State', 'Expires', 'Created by', ''], list.map(t => {
      const open = !Number(t.used) && !Number(t.revoked) && !expired(t), name = t.user || t.name, serial = tokenID(t);
      return [[h('b', null, name), t.user ? '' : ' (member)'],
        Number(t.revoked) ? badge('bad', 'Revoked ', when(t.revoked)) : Number(t.used) ? badge('good', 'Used ', when(t.used)) :
          open ? badge('accent', 'Unused') : badge('neutral', 'Expired'),
        when(t.not_after), t.by || 'unknown',
        editable && open && h('button', {type: 'button', class: 'quiet bad small', 'aria-label': 'Revoke the join token for ' + name, onclick: act(async () => {
          if (!await danger('Revoke token', session.cluster, 'conclave join-token revoke ' + serial, h('p', null, 'The token for ', h('b', null, name), ' can no longer be used to obtain a certificate.'))) return '';
          await ask('join-tokens/revoke', {id: t.id});
          return 'Revoked the join token for ' + name + '.';
        })}, 'Revoke')];
    }))];

  const load = () => {
    const inventory = ask('certificates/list'), trust = showsCAs ? ask('ca/status') : null;
    part(clients, inventory, drawClients);
    part(tokens, ask('join-tokens/list'), drawTokens);
    part(members, Promise.all([inventory, trust]), drawMembers);
    if (trust) part(authorities, trust, drawAuthorities);
  };
  const addButton = editable && h('button', {type: 'button', class: 'primary', onclick: act(() => addClient(session))}, icon('plus'), 'Add a client');
  show(main,
    pageHeader(title, 'Issued by the built-in CA, sorted by expiry.', addButton),
    told, h('section', {'aria-label': 'Clients'}, clients), h('section', {'aria-label': 'Join tokens'}, tokens), logins,
    h('section', {'aria-label': 'Members'}, sectionHeader('Members'), members),
    showsCAs && h('section', {'aria-label': 'CAs'}, sectionHeader('Certificate authorities'), authorities));
  load();
  return () => ended.abort();
}
