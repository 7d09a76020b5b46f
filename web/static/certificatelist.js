// The table of clients' certificates, with its filters.
import {inUse} from './certificatechange.js';
import {due, expired, revoked, valid} from './renewal.js';
import {badge, h, notice, number, pagedTable, patch, sectionHeader, visible, when} from './ui.js';

const head = ['Name', 'State', 'Expires', 'Last seen', 'Issued by', ''];
const noRule = '-'; // in the filter; no rule can have this name

export const byName = new Intl.Collator(undefined, {numeric: true}).compare;
export const byExpiry = (a, b) => a.not_after - b.not_after;

const states = {
  current: {text: 'Valid', includes: valid},
  due: {text: 'Due for renewal', includes: due},
  unseen: {text: 'Never seen', includes: c => valid(c) && c.watched && !c.seen},
  deleted: {text: 'User deleted', includes: c => c.nameless},
  revoked: {text: 'Revoked', includes: revoked},
  all: {text: 'All', includes: () => true},
};

// stateOf returns the badge of a certificate.
export function stateOf(c) {
  if (c.revoked) return badge('bad', 'Revoked ', when(c.revoked));
  if (expired(c)) return due(c) ? badge('bad', 'Expired in use') : badge('neutral', 'Expired');
  if (c.rejected) return badge('bad', c.rejected === 'ca-retired' ? 'CA retired' : 'Rejected after an eviction');
  if (c.nameless) return badge(revoked(c) ? 'bad' : 'warn', 'User deleted');
  if (c.use === 'replaced') return badge('neutral', 'Replaced');
  return due(c) ? badge('warn', 'Due for renewal') : badge('good', 'Valid');
}

function lastSeen(c) {
  if (Number(c.seen)) return when(c.seen);
  return c.watched && c.use !== 'unknown' ? 'never' : 'unknown';
}

function dueNotice(certificates) {
  const count = certificates.filter(due).length;
  const subject = number(count) + (count === 1 ? ' certificate has' : ' certificates have');
  return count > 0 && notice('warn', subject + ' expired or will expire soon. To list them, select the state “Due for renewal”.');
}

// certificateList returns {element, update, selectRule}. holder names the holder of a certificate, and revokeButton returns its button.
export function certificateList(params, session, {holder, revokeButton}) {
  const search = h('input', {
    type: 'search',
    value: params.get('name') ?? '',
    placeholder: 'Filter',
    title: 'Name, issuer or serial number',
    'aria-label': 'Filter certificates',
    oninput: filter,
  });
  const state = h('select', {'aria-label': 'State', onchange: filter},
    Object.keys(states).map(value => h('option', {value, selected: value === params.get('state')})));
  const rule = h('select', {'aria-label': 'Login rule', onchange: filter});
  const header = sectionHeader('Clients', search, rule, state);
  const rows = h('div');
  const element = h('div');
  let certificates = [];
  let paging = {};

  function rowOf(c) {
    const cells = [
      [
        h('b', null, holder(c)),
        c.profile === 'server' && [' ', badge('neutral', 'Server')],
        inUse(c) && [' ', badge('accent', 'This console')],
      ],
      stateOf(c),
      when(c.not_after),
      lastSeen(c),
      [
        h('span', {class: 'issued-by'}, c.by || 'unknown'),
        c.issued_on?.name && h('span', {class: 'muted'}, ' on host ' + c.issued_on.name),
      ],
      revokeButton(c, 'certificate'),
    ];
    return {key: c.serial, cells};
  }

  function matches(c, text) {
    c.searched ??= visible([holder(c), c.subject, c.by, c.serial].join(' ')).toLowerCase();
    return c.searched.includes(text);
  }

  function drawRows() {
    const ofRule = certificates.filter(c => !rule.value || (c.login_rule ?? noRule) === rule.value);
    for (const option of state.options) {
      const {text, includes} = states[option.value];
      patch(option, `${text} (${number(ofRule.filter(includes).length)})`);
    }

    const text = search.value.toLowerCase();
    const found = ofRule.filter(states[state.value].includes).filter(c => !text || matches(c, text));
    const empty = certificates.length === 0 ? 'No client has a certificate yet.' : 'No matching certificates.';
    patch(rows, pagedTable(head, found, rowOf, empty, paging));
  }

  function filter() {
    const chosen = {name: search.value, state: state.value === 'current' ? '' : state.value, rule: rule.value};
    session.mark(Object.fromEntries(Object.entries(chosen).filter(([, value]) => value)));
    paging = {};
    drawRows();
  }

  // The certificates of a removed rule are listed until they expire.
  function drawRuleChoices(rules) {
    const chosen = rule.options.length > 0 ? rule.value : params.get('rule') ?? '';
    const all = new Set([...rules.map(r => r.rule.name), ...certificates.map(c => c.login_rule), chosen]);
    const names = [...all].filter(name => name && name !== noRule).sort(byName);
    const option = (value, text) => h('option', {value, 'data-key': value}, text);

    patch(rule, option('', 'Any origin'), option(noRule, 'Not from a login'), names.map(name => option(name, 'Rule ' + name)));
    rule.value = chosen;
    rule.hidden = names.length === 0 && !chosen;
  }

  // update shows a response of certificates/list.
  function update({certificates: all = [], login_rules: rules = []}) {
    certificates = all.filter(c => !Number(c.member));
    certificates.sort((a, b) => byExpiry(a, b) || byName(holder(a), holder(b)));
    drawRuleChoices(rules);
    drawRows();

    const isIncomplete = certificates.some(c => c.use === 'unknown');
    patch(element,
      dueNotice(certificates),
      isIncomplete && notice('warn', 'A member did not respond, so certificates may have been seen later than shown.'),
      header,
      rows);
  }

  // selectRule lists the valid certificates of a login rule.
  function selectRule(name) {
    search.value = '';
    state.value = 'current';
    rule.value = name;
    filter();
    rule.focus();
    rows.scrollIntoView({block: 'nearest'});
  }

  return {element, update, selectRule};
}
