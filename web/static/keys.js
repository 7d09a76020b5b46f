// The key browser: a directory or the results of a search on the left, one key on the right.
import {icon} from './icons.js';
import {keyChanges} from './keychanges.js';
import {eraseAll} from './keydelete.js';
import {newKey, openDrafts} from './keydrafts.js';
import {newKeyEditor} from './keyedit.js';
import {keyInput, unseenHint} from './keyinput.js';
import {keyList} from './keylist.js';
import {after, spell, unspell} from './keyname.js';
import {openKey, panelHeader} from './keypanel.js';
import {revertPanel} from './keyrevert.js';
import {revisionForm} from './keyrevisions.js';
import {keySearch, readableRanges} from './keysearch.js';
import {keySizes} from './keysizes.js';
import {rightsOf} from './rights.js';
import {countOf, h, notice, pageHeader, patch, show} from './ui.js';

export const id = 'keys';
export const title = 'Keys';
export const needs = 'browseKeys';

// The reports on all keys of a prefix, which open in the panel.
const reports = new Map([
  ['changes', {title: 'Recent changes', icon: 'list', open: keyChanges}],
  ['sizes', {title: 'Sizes', icon: 'bars', open: keySizes}],
]);

// baseOf is the directory in which the search for a prefix takes place.
function baseOf(prefix, separator) {
  const at = separator ? prefix.lastIndexOf(separator) : -1;
  return at < 0 ? '' : prefix.slice(0, at + separator.length);
}

// The address has: prefix, from (where the list begins), find, key, past=1 (its history), report, rev, sep, previews=0.
function placeOf(params) {
  const get = name => unspell(params.get(name) ?? '');
  const at = {
    prefix: get('prefix'),
    from: get('from'),
    find: get('find'),
    key: get('key'),
    past: params.has('past'),
    report: reports.has(get('report')) ? get('report') : '',
    revision: Number(params.get('rev')) || 0,
    separator: params.has('sep') ? get('sep') : '/',
    previews: params.get('previews') !== '0',
  };
  if (!params.has('prefix') && !at.find && at.key) at.prefix = baseOf(at.key, at.separator);
  return at;
}

function paramsOf(at) {
  const params = {};
  for (const name of ['prefix', 'from', 'find', 'key', 'report']) if (at[name]) params[name] = spell(at[name]);
  if (at.key && at.past) params.past = '1';
  if (at.revision) params.rev = String(at.revision);
  if (at.separator !== '/') params.sep = spell(at.separator);
  if (!at.previews) params.previews = '0';
  return params;
}

const button = (content, onclick, kind) => h('button', {type: 'button', class: kind, onclick}, content);

export function open(main, params, session) {
  const at = placeOf(params);
  const link = more => '#keys?' + new URLSearchParams(paramsOf({...at, from: '', key: '', past: false, report: '', ...more}));
  const rightsKnown = rightsOf(session);
  let rights = null;
  let refused = false;
  let hasKeys = false;
  let ended = false;
  let descend = !params.has('prefix') && !at.key && !at.find && !at.report;
  let list;
  let browsing = new AbortController();
  let typing;
  let leavePanel = () => {};

  const crumbs = h('nav', {class: 'crumbs', 'aria-label': 'Directory'});
  const count = h('span', {role: 'status'});
  const live = h('span', {class: 'live'});
  const actions = h('div', {class: 'row key-actions'});
  const messages = h('div', {'aria-live': 'polite'});
  const draftNotice = h('div', {class: 'key-drafts'});
  const filterHints = h('div', {'aria-live': 'polite'});
  const reverts = revertPanel(session);
  const listBox = h('div');
  const panel = h('section', {class: 'card key-panel', 'aria-label': 'Details', hidden: true});
  const newButton = button([icon('plus'), 'New key'], createKey, 'primary');
  const prefixInput = keyInput(spell(at.prefix), {
    type: 'search',
    id: 'keyprefix',
    placeholder: 'All keys',
    oninput: prefixTyped,
  });
  const findInput = keyInput(spell(at.find), {type: 'search', placeholder: 'Any part of a name', oninput: findTyped});
  const separatorInput = keyInput(spell(at.separator), {type: 'text', size: 2, onchange: applyFilters});
  const previewsInput = h('input', {type: 'checkbox', checked: at.previews, onchange: applyFilters});

  function prefixTyped() {
    clearTimeout(typing);
    descend = false;
    reverts.withdraw();
    typing = setTimeout(applyFilters, 250);
  }

  // A search reads many keys, so typing does not start one. Clearing the field ends it.
  function findTyped() {
    if (!findInput.value && at.find) applyFilters();
  }

  function applyFilters() {
    clearTimeout(typing);
    at.prefix = unspell(prefixInput.value);
    at.find = unspell(findInput.value);
    at.separator = unspell(separatorInput.value);
    at.previews = previewsInput.checked;
    at.from = '';
    if (at.report) showPanel(null); // it is about the previous prefix
    browse();
  }

  function mark() {
    session.mark(paramsOf(at));
    list?.mark();
  }

  function showPanel(content) {
    leavePanel();
    leavePanel = () => {};
    at.report = '';
    panel.hidden = !content;
    newButton.classList.toggle('primary', !content);
    show(panel, content);
  }

  function closePanel() {
    const row = listBox.querySelector('[aria-current]') ?? listBox.querySelector('a');
    at.key = '';
    showPanel(null);
    showDrafts();
    mark();
    row?.focus();
  }

  async function choose(key) {
    await rightsKnown;
    if (ended) return;
    history.pushState(null, '', location.href); // Back leads to the list
    showKey(key);
    panel.querySelector('h2').focus({preventScroll: true});
  }

  function showKey(key, inHistory = false) {
    const markHistory = isOpen => {
      at.past = isOpen;
      mark();
    };
    at.key = key;
    at.past = inHistory;
    showPanel(h('div'));
    leavePanel = openKey(panel, key, at.revision, {
      rights,
      past: inHistory,
      close: closePanel,
      mark: markHistory,
    });
    showDrafts();
    mark();
    if (panel.getBoundingClientRect().top < 0 || getComputedStyle(panel).position === 'static') panel.scrollIntoView();
  }

  function showForm(form) {
    at.key = '';
    showPanel(form);
    showDrafts();
    mark();
    (form.querySelector('input') ?? form).focus();
    panel.scrollIntoView({block: 'nearest'});
  }

  function showReport(name) {
    const report = reports.get(name);
    const body = h('div');
    at.key = '';
    descend = false;
    showPanel([panelHeader(closePanel, h('h2', {tabindex: -1}, report.title, at.prefix && [' under ', h('code', null, spell(at.prefix))])), body]);
    at.report = name;
    leavePanel = report.open(body, {...at, base: baseOf(at.prefix, at.separator), link});
    showDrafts();
    mark();
    panel.querySelector('h2').focus();
  }

  function createKey() {
    const drafts = openDrafts();
    const editor = drafts.get(newKey) ?? newKeyEditor(drafts, at.prefix);
    showForm(editor.form);
    editor.onClose = key => {
      closePanel();
      if (key) choose(key);
    };
    leavePanel = () => {
      editor.onClose = () => {};
    };
  }

  // showDrafts offers the unsaved edits that are not on the screen.
  function showDrafts() {
    const resume = key => {
      if (key === newKey) createKey();
      else if (at.revision) location.hash = link({key, revision: 0});
      else choose(key);
    };
    const buttons = [...openDrafts()]
      .filter(([, editor]) => !editor.form.isConnected)
      .map(([key]) =>
        button(key === newKey ? 'Resume the new key' : 'Resume ' + spell(key), () => resume(key), 'quiet'),
      );
    show(draftNotice, buttons.length > 0 && notice('warn', 'You have unsaved changes. ', buttons));
  }

  // alone descends to the first directory in which there is a choice, unless the address names one.
  function alone(directory) {
    if (!descend) return false;
    at.prefix = directory;
    prefixInput.value = spell(directory);
    browse();
    return true;
  }

  function showCrumbs(base) {
    const steps = [h('a', {href: link({prefix: ''}) + '&prefix='}, 'All keys')];
    for (let from = 0, to; from < base.length; from = to) {
      to = base.indexOf(at.separator, from) + at.separator.length;
      steps.push(
        icon('chevron'),
        h('a', {class: 'key', href: link({prefix: base.slice(0, to)})}, spell(base.slice(from, to))),
      );
    }
    steps.at(-1).setAttribute('aria-current', 'location');
    show(crumbs, steps);
  }

  // browse shows the directory or the search that the address names.
  function browse() {
    list?.end();
    browsing.abort();
    browsing = new AbortController();
    reverts.withdraw();
    refused = false;
    hasKeys = Boolean(at.from); // until they are counted
    const base = baseOf(at.prefix, at.separator);
    const place = {
      prefix: at.prefix,
      revision: at.revision,
      previews: at.previews,
      link,
      open: choose,
      selected: () => at.key,
    };
    showCrumbs(base);
    show(
      filterHints,
      unseenHint('The prefix', prefixInput.value, at.prefix),
      unseenHint('The separator', separatorInput.value, at.separator),
      unseenHint('The search', findInput.value, at.find),
    );
    show(count);
    show(live, at.revision || at.find ? '' : 'Connecting.');
    if (at.find) {
      list = keySearch({...place, text: at.find, permissions: async () => (await rightsOf(session)).readable});
    } else {
      const told = text => show(live, text);
      list = keyList({
        ...place,
        base,
        separator: at.separator,
        from: at.from || at.prefix,
        alone,
        told,
        counted,
        denied,
      });
    }
    show(listBox, list.box);
    showActions();
    showPast();
    mark();
  }

  const mayWriteAll = () => rights.may('WRITE', at.prefix || '\0', after(at.prefix));

  // showPast offers to revert the prefix that is shown. A search shows only some of its keys.
  function showPast() {
    if (!rights) return;
    const revertible = !at.find && mayWriteAll();
    reverts.offer({prefix: at.prefix, revision: at.revision, revertible, current: link({revision: 0})});
  }

  // showActions shows what the user may do here. Permissions arrive later than keys. A search has no delete button,
  // because deleting applies to the whole prefix and not only to the matches.
  function showActions() {
    if (!rights || refused) return show(actions);
    const goTo = revision => {
      location.hash = link({revision});
    };
    const reportButton = name => button([icon(reports.get(name).icon), reports.get(name).title], () => showReport(name));
    show(
      actions,
      !at.revision &&
        !at.find &&
        at.prefix !== '' &&
        hasKeys &&
        mayWriteAll() &&
        button([icon('trash'), 'Delete these keys'], erase, 'bad'),
      !at.find && [reportButton('sizes'), !at.revision && reportButton('changes')],
      button([icon('history'), 'Revisions'], () => showForm(revisionForm(at.prefix, at.revision, goTo))),
      !at.revision && rights.any('WRITE') && newButton,
    );
  }

  function counted(n) {
    patch(count, countOf(n, 'key'));
    if (hasKeys === n > 0) return;
    hasKeys = n > 0;
    showActions();
  }

  function erase() {
    const {prefix} = at;
    const linkTo = revision => link({prefix, revision});
    return eraseAll(prefix, {cluster: session.cluster, link: linkTo, told: messages, signal: browsing.signal});
  }

  // denied offers what the user may read, which may be less than a moment ago. That is the normal first page of a
  // user with permissions on some prefixes, and a user with only one goes straight there.
  async function denied(why) {
    const {box} = list;
    refused = true;
    if (why && at.report) closePanel(); // it shows the same keys
    show(live);
    show(actions);
    show(count);
    rights = await rightsOf(session);
    if (ended || box !== list.box) return;
    const readable = [...new Map(rights.readable?.map(range => [range.key + ' ' + range.end, range])).values()];
    const [only] = readable.length === 1 ? readable : [];
    if (!why && only && only.key !== at.prefix && only.end === after(only.key) && alone(only.key)) return;
    const expected = rights.readable && (!at.prefix || readableRanges(at.prefix, readable).length > 0);
    const item = ({key, end}) =>
      h(
        'li',
        null,
        h('a', {class: 'key', href: link(end ? {prefix: key} : {prefix: key, key})}, icon(end ? 'folder' : 'file'), spell(key)),
      );
    show(
      box,
      (why || !expected) && notice('bad', why || 'You do not have permission to read these keys.'),
      rights.readable &&
        h('p', null, readable.length ? 'You can read:' : 'You do not have permission to read any keys. Ask an administrator for a role.'),
      h('ul', {class: 'keys'}, readable.map(item)),
    );
  }

  const onsubmit = event => {
    event.preventDefault();
    applyFilters();
  };
  show(
    main,
    pageHeader(title, null, actions),
    h(
      'form',
      {class: 'key-filters', role: 'search', onsubmit},
      h('label', null, 'Key prefix', prefixInput),
      h('label', null, 'Separator', separatorInput),
      h('label', null, 'Name contains', findInput),
      h('button', {type: 'submit'}, icon('search'), 'Find'),
    ),
    filterHints,
    reverts.element,
    draftNotice,
    messages,
    h(
      'div',
      {class: 'key-columns'},
      h(
        'div',
        {class: 'card key-list-card'},
        h(
          'div',
          {class: 'key-list-header'},
          crumbs,
          h('div', {class: 'key-list-state'}, count, live, h('label', null, previewsInput, 'Previews')),
        ),
        listBox,
      ),
      panel,
    ),
  );
  browse();
  rightsKnown.then(known => {
    if (ended) return;
    rights = known;
    showPast();
    showActions();
    if (at.key) showKey(at.key, at.past);
    else if (at.report) showReport(at.report);
    else showDrafts();
  });
  return () => {
    ended = true;
    clearTimeout(typing);
    reverts.end();
    list?.end();
    browsing.abort();
    leavePanel();
  };
}
