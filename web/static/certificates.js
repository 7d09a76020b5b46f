// Certificates that the cluster has issued, its CAs, login rules and join tokens.
import {addClient} from './addclient.js';
import {call} from './api.js';
import {retireCAs, revokeCertificate, revokeToken, tokenHolder} from './certificatechange.js';
import {byExpiry, byName, certificateList, stateOf} from './certificatelist.js';
import {actionsOf} from './changedialog.js';
import {icon} from './icons.js';
import {loginRules} from './loginrules.js';
import {showSpaces} from './names.js';
import {refresh} from './refresh.js';
import {due, expired, memberID, overdue, revoked, usable, valid} from './renewal.js';
import {may} from './rights.js';
import {badge, command, countOf, h, notice, pageHeader, patch, sectionHeader, show, table, when} from './ui.js';

export const id = 'certificates';
export const title = 'Certificates';
export const needs = 'readAccess';

const interval = 10000; // milliseconds; the inventory can have tens of thousands of certificates
const unimplemented = 12; // a gRPC code

const noCANotice = () => notice('info', 'The built-in CA is disabled. To enable it, restart each member with --adopt-ca and a ' +
  'cluster secret, and run conclave cert ca adopt. See “Secure a running cluster” in the manual.');

// renewalOf is the state of a member's certificates: of each type, the one that expires last counts.
function renewalOf(certificates) {
  const newest = [...new Map(certificates.filter(valid).map(c => [c.profile, c])).values()];
  if (newest.length === 0) return badge('warn', 'No valid certificate');

  const late = newest.find(overdue);
  if (!late) return badge('good', 'Renews automatically');
  return [badge('warn', 'Renewal overdue'), h('span', null, 'expires ', when(late.not_after))];
}

// membersTable has a row for each member, and then for each removed one that still has a valid certificate.
// trust is the state of the CAs, or null for a user who may not read it.
function membersTable({certificates: all = []}, trust, {session, nameOf, revokeButton}) {
  const {cas = [], members = []} = trust ?? {members: session.members.map(m => ({id: m.ID}))};
  const issued = all.filter(c => Number(c.member)).sort(byExpiry);

  const item = c => h('li', {'data-key': c.serial},
    `${c.profile ?? 'unknown'}, `, valid(c) ? ['expires ', when(c.not_after)] : stateOf(c), ' ',
    revokeButton(c, c.profile + ' certificate'));
  const row = (member, state) => {
    const own = issued.filter(c => c.member === member && !expired(c));
    const cells = [
      nameOf(member) ? h('b', null, nameOf(member)) : h('code', {class: 'unbroken'}, memberID(member)),
      state(own),
      own.length > 0 && h('details', null, h('summary', null, countOf(own.length, 'certificate')),
        h('ul', {class: 'plain'}, own.map(item))),
    ];
    return {key: member, cells};
  };
  const warnings = m => [
    m.generation !== cas.at(-1)?.generation && badge('warn', m.generation ? 'From CA generation ' + m.generation : 'CA generation unknown'),
    !m.host_key && badge('warn', 'No host key'),
  ];

  const present = members.toSorted((a, b) => byName(nameOf(a.id) ?? '', nameOf(b.id) ?? ''));
  const removed = new Set(issued.filter(valid).map(c => c.member).filter(member => !members.some(m => m.id === member)));
  return table(['Member', 'State', 'Certificates'], [
    ...present.map(m => row(m.id, own => h('div', {class: 'row'}, renewalOf(own), trust && warnings(m)))),
    ...[...removed].map(member => row(member, () => badge('neutral', 'Removed'))),
  ]);
}

function authorities({cas = [], members = [], secret, recovery_key: recoveryKey}, {session, act}) {
  const newest = cas.at(-1)?.generation;
  const state = ca => {
    if (Number(ca.retired)) return badge('neutral', 'Retired ', when(ca.retired));
    return ca.generation === newest ? badge('good', 'Active') : badge('warn', 'Trusted until retired');
  };
  const cells = ca => [
    [h('b', null, 'Generation ' + ca.generation), ca.root && ', under ' + ca.root],
    state(ca),
    when(ca.created),
    when(ca.not_after),
  ];

  const hasOldCAs = cas.filter(ca => !Number(ca.retired)).length > 1;
  const retire = members.some(m => m.generation !== newest) ?
    notice('info', 'The old CAs can be retired once all members have certificates from the new ones.') :
    h('button', {type: 'button', class: 'bad', onclick: act(() => retireCAs(session))}, 'Retire old CAs');

  return [
    table(['CAs', 'State', 'Created', 'Expires'], cas.map(cells)),
    h('p', null,
      Number(secret) ? ['Hosts can join with the cluster secret, created ', when(secret), '. '] :
        'There is no cluster secret: hosts join with a token. ',
      Number(recoveryKey) ? ['A recovery key was created ', when(recoveryKey), '. '] : 'There is no recovery key. ',
      'To rotate the CAs, run:'),
    command('conclave cert ca rotate'),
    hasOldCAs && retire,
  ];
}

function tokenState(token) {
  const hasRevocationTime = token.revoked !== token.created; // see JoinToken.revoked in pki.proto
  if (token.revoked) return badge('bad', 'Revoked', hasRevocationTime && [' ', when(token.revoked)]);
  if (token.used) return badge('good', 'Used ', when(token.used));
  return expired(token) ? badge('neutral', 'Expired') : badge('accent', 'Unused');
}

function tokensTable(tokens, {session, revokeButtonOf}) {
  const cells = token => [
    [h('b', null, tokenHolder(token)), !token.user && ' (member)'],
    tokenState(token),
    when(token.not_after),
    showSpaces(token.by || 'unknown'),
    usable(token) && revokeButtonOf('the join token for ' + tokenHolder(token), () => revokeToken(token, session)),
  ];
  return table(['For', 'State', 'Expires', 'Created by', ''], tokens.map(token => ({key: token.id, cells: cells(token)})));
}

// load resolves to what the page shows, or to null without the built-in CA.
async function load(session, signal) {
  const ask = path => call('conclave/' + path, {}, {signal});
  try {
    const [inventory, {tokens = []}, trust] = await Promise.all([
      ask('certificates/list'),
      ask('join-tokens/list'),
      may(session, 'manageCAs') ? ask('ca/status') : null,
    ]);
    await session.known; // the names of members, and the flags of commands
    return {inventory, tokens, trust};
  } catch (error) {
    if (error.code === unimplemented) return null;
    throw error;
  }
}

const section = (label, heading, ...children) => h('section', {'aria-label': label}, sectionHeader(heading), children);

export function open(main, params, session) {
  const ended = new AbortController();
  const told = h('div', {'aria-live': 'polite'});
  const content = h('div', {class: 'stacked'});
  const editable = may(session, 'changeAccess');
  const act = actionsOf(told, () => page.now());

  const nameOf = member => session.members.find(m => m.ID === member)?.name;
  const holder = c => Number(c.member) ? nameOf(c.member) || 'member ' + memberID(c.member) : showSpaces(c.subject || c.serial);
  const revokeButtonOf = (what, action) => editable &&
    h('button', {type: 'button', class: 'quiet bad small', 'aria-label': 'Revoke ' + what, onclick: act(action)}, 'Revoke');
  const revokeButton = (c, kind) => !revoked(c) && (!expired(c) || due(c)) &&
    revokeButtonOf(`the ${kind} of ${holder(c)}`, () => revokeCertificate(c, holder(c), session));
  const view = {session, act, nameOf, holder, revokeButton, revokeButtonOf};

  const clients = certificateList(params, session, view);
  const clientsSection = h('section', {'aria-label': 'Clients'}, clients.element);
  const addButton = editable && h('button', {type: 'button', class: 'primary', onclick: act(() => addClient(session))},
    icon('plus'), 'Add a client');
  const rulePaging = {};

  function draw(loaded) {
    if (addButton) addButton.hidden = !loaded;
    if (!loaded) {
      patch(content, noCANotice());
      return;
    }

    const {inventory, tokens, trust} = loaded;
    clients.update(inventory);
    patch(content,
      clientsSection,
      tokens.length > 0 && section('Join tokens', 'Join tokens', tokensTable(tokens, view)),
      loginRules(inventory.login_rules ?? [], session, clients.selectRule, rulePaging),
      section('Members', 'Members', membersTable(inventory, trust, view)),
      trust && section('CAs', 'Certificate authorities', authorities(trust, view)));
  }

  const page = refresh({signal: ended.signal, load: signal => load(session, signal), draw, interval});
  show(main, pageHeader(title, 'Issued by the built-in CA, sorted by expiry.', addButton), told, page.status, content);
  return () => ended.abort();
}
