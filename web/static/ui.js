// Small pieces that every view is made of. All text becomes text nodes: nothing from a key,
// a value or a name is ever read as markup. All text enters the page through h and show, which escape
// the characters that could disguise a name.
import {now} from './clock.js';
import {setHandler} from './events.js';
import {icon} from './icons.js';
import {patchChildren} from './patch.js';

const invisible = /[\p{C}\p{Zl}\p{Zp}]/gu;
const escape = character => Array.from(new TextEncoder().encode(character), byte => '\\x' + byte.toString(16).padStart(2, '0')).join('');

// visible writes control, direction and zero-width characters as the escapes of their bytes, as in keys.
export const visible = text => text.replace(invisible, escape);

// multiline is a child for a part of a value. It keeps line breaks and tabs, and the joiners in emoji and scripts.
export const multiline = text => new Text(text.replace(/[^\P{Cc}\n\t]|\p{Bidi_Control}/gu, escape));

const nodes = children => children.flat(Infinity).filter(c => c !== null && c !== undefined && c !== false).map(c => typeof c === 'string' ? visible(c) : c);

// h makes an element. props are attributes, or on<event> functions; true stands for an attribute
// without a value, and null, undefined and false leave one out. children are nodes, texts, numbers,
// and lists of these; null and false are none.
export function h(tag, props, ...children) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(props ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith('on')) setHandler(e, name.slice(2), value);
    else if (name === 'value' || name === 'checked' || name === 'disabled') e[name] = value;
    else e.setAttribute(name, value === true ? '' : visible(String(value)));
  }
  e.append(...nodes(children));
  return e;
}

const nameOf = button => button.getAttribute('aria-label') ?? button.textContent;

// show replaces what is in an element. If that removes the focused button, its replacement gets the focus.
export function show(into, ...children) {
  const focused = document.activeElement;
  into.replaceChildren(...nodes(children));
  if (focused?.tagName !== 'BUTTON' || focused.isConnected) return;

  const replacements = [...into.querySelectorAll('button')].filter(button => nameOf(button) === nameOf(focused));
  if (replacements.length === 1) replacements[0].focus({preventScroll: true});
}

// patch is like show, but changes only what differs. Use it for whatever is drawn again while the user may be at it. See patch.js.
export function patch(into, ...children) {
  patchChildren(into, nodes(children).map(child => child instanceof Node ? child : new Text(child)));
}

// reveal scrolls to an element if its top is outside the window, or covered.
export function reveal(element) {
  const {left, top, width} = element.getBoundingClientRect();
  const onTop = document.elementFromPoint(left + width / 2, top + 1);
  const nearBottom = top > innerHeight * 0.8;
  if (nearBottom || !element.contains(onTop)) element.scrollIntoView({block: 'center'});
}

// focusMessage takes the user to the message in an element.
export function focusMessage(element) {
  element.tabIndex = -1;
  element.focus({preventScroll: true});
  reveal(element.firstElementChild ?? element);
}

// showResult shows the result of the user's action, whose button may be far away or gone.
export function showResult(into, ...children) {
  show(into, children);
  focusMessage(into);
}

// table has a head, and a row for each list of cells, or for each {key, cells}, whose key names its item for patch. A cell is any
// child that h accepts, and has its head as data-head, for pages that are too narrow for a table.
export function table(head, rows, empty = 'None.') {
  if (rows.length === 0) return emptyState('inbox', empty);

  const tableRow = row => {
    const {key, cells = row} = row;
    return h('tr', {'data-key': key}, cells.map((cell, i) => h('td', {'data-head': head[i]}, cell)));
  };
  return h('div', {class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Table'},
    h('table', null,
      h('thead', null, h('tr', null, head.map(t => h('th', {scope: 'col'}, t)))),
      h('tbody', null, rows.map(tableRow))));
}

// pagedTable is a table for any number of items. It shows the first 25, and 100 more at each request. rowOf returns the row of
// an item. paging records how many are shown: a view that draws the table again passes the same object, at first an empty one.
export function pagedTable(head, items, rowOf, empty, paging = {}) {
  paging.shown ??= 25;

  const showMore = event => {
    paging.shown += 100;
    patch(event.currentTarget.closest('.paged'), content());
  };
  const content = () => [
    table(head, items.slice(0, paging.shown).map(rowOf), empty),
    paging.shown < items.length && h('div', {class: 'row more-rows'},
      h('button', {type: 'button', 'data-repeat': true, onclick: showMore}, 'Show more'),
      h('span', {class: 'hint', role: 'status'}, number(paging.shown) + ' of ' + number(items.length))),
  ];
  return h('div', {class: 'paged'}, content());
}

// emptyState takes the place of a list without items.
export function emptyState(iconName, ...children) {
  return h('div', {class: 'empty-state'}, icon(iconName), h('div', null, children));
}

// pageHeader is a view's title, with an optional description and buttons.
export function pageHeader(title, description, ...actions) {
  return h('div', {class: 'page-header'},
    h('div', null, h('h1', null, title), description && h('p', null, description)),
    actions.length > 0 && h('div', {class: 'row'}, actions));
}

// sectionHeader is a section's title, followed by its controls.
export function sectionHeader(title, ...controls) {
  return h('div', {class: 'section-header'}, h('h2', null, title), controls);
}

// badge is a short status label: kind is neutral, accent, good, warn or bad.
export function badge(kind, ...children) {
  return h('span', {class: 'badge ' + kind}, children);
}

// tile is an entry of a list with the class tiles. value is its dd element.
export const tile = (iconName, label, value) => h('div', null, h('dt', null, icon(iconName), label), value);

// unbroken is a text in which no line ends inside an IPv4 address, a port, a group of an IPv6 address, or a flag.
export const unbroken = text => text.split(/(\d+(?:\.\d+){3}(?::\d+)?|:[\da-f]{2,5}\b|\[[\da-f]{1,4}\b|--[a-z][a-z-]{0,21})/).map((part, i) => i % 2 ? h('span', {class: 'unbroken'}, part) : part);

// statusIcon returns the icon for a kind of notice.
export const statusIcon = kind => icon({good: 'success', warn: 'warning', bad: 'error'}[kind] ?? 'info');

// healthKind returns the kind of notice for the health of a cluster, or for the severity of the same name.
export const healthKind = health => ({healthy: 'good', unavailable: 'bad'})[health] ?? 'warn';

// notice is a message: kind is info, good, warn or bad.
export function notice(kind, ...children) {
  return h('p', {class: 'notice ' + kind, role: kind === 'bad' ? 'alert' : 'status'}, statusIcon(kind), children);
}

let connectionFlags = () => '';

// setConnectionFlags sets the function that returns the flags with which a command reaches this cluster.
export function setConnectionFlags(flags) { connectionFlags = flags; }

const withFlags = line => line.replace(/^conclave/, name => [name, connectionFlags(line)].filter(Boolean).join(' '));

// command shows conclave commands for this cluster, ready to be copied. They are run one after the other.
export function command(...lines) {
  const needsFiles = location.protocol === 'https:'; // only a member serves https, and it does not know the user's files
  return [localCommand(lines.flat().map(withFlags).join(' && ')),
    needsFiles && h('p', {class: 'hint'}, 'To connect with your certificate, add ', h('code', {class: 'unbroken'}, '--context NAME'), ' or the certificate flags.')];
}

// withCode formats the `code` and the "conclave commands" in a message, and points the commands at this cluster.
// Two commands work on files instead.
export const withCode = message => message.split(/(`[^`]*`|"conclave [^"]*")/).map((part, i) => {
  const code = part.slice(1, -1);
  return i % 2 ? h('code', null, unbroken(/^conclave (?!recover|snapshot list)/.test(code) ? withFlags(code) : code)) : unbroken(part);
});

// localCommand shows a command line as it is. One with control characters is never offered: pasted
// into a terminal, they could run something else.
export function localCommand(line) {
  if (visible(line) !== line) return h('p', {class: 'hint'}, 'There is no equivalent command: an argument cannot be written in a shell.');
  const code = h('code', null, unbroken(line)), label = h('span', {'aria-live': 'polite'}, 'Copy');
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(line);
      label.textContent = 'Copied';
    } catch { // pages served over plain HTTP have no clipboard
      getSelection().selectAllChildren(code);
      label.textContent = 'Selected';
    }
    setTimeout(() => { label.textContent = 'Copy'; }, 1500);
  };
  return h('div', {class: 'command', 'data-keep': line}, icon('terminal'), code, h('button', {type: 'button', class: 'quiet small', onclick: copy}, icon('copy'), label));
}

// quote makes a text one word of a shell. Control characters become escapes, which bash and zsh understand.
export function quote(text) {
  if (/^[A-Za-z0-9_/:=.,@%+-]+$/.test(text)) return text;
  if (visible(text) === text || text.includes('\0')) return "'" + text.replaceAll("'", "'\\''") + "'"; // no argument can contain NUL
  return "$'" + visible(text.replace(/['\\!]/g, escape)) + "'";
}

// dialog asks for something in a window of its own. content gets a function that closes it, and a signal that aborts when
// it is closed. It resolves to what that function was called with, or to null if the dialog was canceled.
export function dialog(title, content) {
  return new Promise(resolve => {
    const closed = new AbortController();
    const close = value => {
      element.close();
      element.remove();
      resolve(value ?? null);
      closed.abort();
    };

    const element = h('dialog', {'aria-label': title, oncancel: () => close(null), onclose: () => close(null)}, h('h2', null, title));
    element.append(...nodes([content(close, closed.signal)]));
    document.body.append(element);
    element.showModal();
  });
}

// cancelDialogs closes all dialogs, as Escape does.
export function cancelDialogs() {
  for (const element of document.querySelectorAll('dialog')) element.dispatchEvent(new Event('cancel'));
}

// clusterNameField returns the field in which the cluster's name must be typed, and whether it was.
export function clusterNameField(cluster) {
  const name = visible(cluster || 'conclave'); // the member may not have told it
  const input = h('input', {type: 'text', autofocus: true, autocomplete: 'off', spellcheck: 'false', 'aria-label': 'Cluster name'});
  return {
    element: h('label', {class: 'field'}, h('span', null, 'Type ', h('b', null, name), ' to confirm'), input),
    isTyped: () => input.value === name,
  };
}

// danger has the cluster's name typed before something that cannot be taken back. It resolves to
// whether that was done. line is the command that does the same.
export function danger(title, cluster, line, ...what) {
  return dialog(title, close => {
    const name = clusterNameField(cluster);
    const submit = h('button', {type: 'submit', class: 'primary bad', disabled: true}, title);
    const oninput = () => {
      submit.disabled = !name.isTyped();
    };
    const onsubmit = event => {
      event.preventDefault();
      close(true);
    };
    return h('form', {method: 'dialog', oninput, onsubmit}, what, command(line), name.element,
      h('div', {class: 'dialog-actions'}, submit, h('button', {type: 'button', onclick: () => close(null)}, 'Cancel')));
  });
}

// when is a time as people read it, with the exact one as a tip. It takes seconds since 1970.
export function when(seconds) {
  const t = Number(seconds);
  if (!t) return 'never';
  const d = new Date(t * 1000), away = t - now() / 1000, size = Math.abs(away);
  const units = [['year', 31536000], ['day', 86400], ['hour', 3600], ['minute', 60], ['second', 1]];
  const [unit, length] = units.find(([, l]) => size >= l) ?? units.at(-1);
  const count = unit === 'day' ? Math.trunc(away / length) : Math.round(away / length); // whole days, as conclave status counts
  return h('time', {datetime: d.toISOString(), title: d.toISOString()},
    new Intl.RelativeTimeFormat('en', {numeric: 'auto'}).format(count, unit));
}

const grouped = new Intl.NumberFormat('en'); // to make one takes longer than to write a hundred numbers

// number is a count as people read it, and countOf one with what is counted.
export const number = n => grouped.format(Number(n));
export const countOf = (n, one) => number(n) + ' ' + one + (Number(n) === 1 ? '' : 's');

// painted resolves when what is on the page was drawn: what can wait should not delay that. A hidden page is
// not drawn.
export const painted = () => new Promise(resolve => {
  requestAnimationFrame(() => setTimeout(resolve));
  setTimeout(resolve, 250);
});

const whole = new Intl.NumberFormat('en', {maximumFractionDigits: 0, roundingMode: 'halfEven', useGrouping: false});

// bytes is a size in decimal units, rounded as printing.BytesText does for the command line.
export function bytes(size) {
  const n = Number(size) || 0, units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB', 'EB'];
  const power = Math.max(0, units.findLastIndex((_, i) => n >= 1000 ** i));
  const value = Math.round(n / 1000 ** power * 10) / 10;
  return (power && value < 10 ? value.toFixed(1) : whole.format(value)) + ' ' + units[power];
}
