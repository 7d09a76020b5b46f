// Updates the page in place. What stays is not touched, so it keeps the focus, the text selection, its scroll position,
// open details and typed text.
//
// An element that stays gets the attributes, the children and the event handlers of its new version, which is discarded.
// So a handler may use the data that it was drawn from, but must find its element through event.currentTarget.
//
// Two attributes identify an element among its siblings:
//   data-key   names the item that it shows. It never comes to show another item, and neither do its buttons.
//   data-keep  does the same for an element that updates itself. It is left alone while the attribute is the same.
import {copyHandlers} from './events.js';

// These attributes record what the user did, not what was drawn.
const userState = new Set(['open', 'aria-busy']);

// identityOf returns what a node must have in common with its new version.
function identityOf(node) {
  if (node.nodeType !== Node.ELEMENT_NODE) return node.nodeName;

  const key = node.dataset.key ?? node.dataset.keep ?? node.getAttribute('aria-label');
  if (key !== null) return `${node.nodeName} key ${key}`;

  // Without a key, only the text tells what a control acts on.
  const isRowWithControls = node.matches('tr, li, article') && node.querySelector('button, a, input, select, textarea');
  if (isRowWithControls || node.matches('button, a')) return `${node.nodeName} text ${node.textContent}`;

  return `${node.nodeName} class ${node.classList[0]}`;
}

function patchAttributes(element, next) {
  for (const name of element.getAttributeNames()) {
    if (!next.hasAttribute(name) && !userState.has(name)) element.removeAttribute(name);
  }
  for (const {name, value} of next.attributes) {
    if (element.getAttribute(name) !== value && !userState.has(name)) element.setAttribute(name, value);
  }
}

function patchNode(node, next) {
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.data !== next.data) node.data = next.data;
    return;
  }
  if (node.hasAttribute('data-keep')) return;

  patchAttributes(node, next);
  copyHandlers(next, node);
  patchChildren(node, [...next.childNodes]);
}

// arrange puts children into their order. Moving a node would take the focus and the selection from it, so the others
// move around the one that has them.
function arrange(parent, children) {
  if (children.every((child, i) => child === parent.childNodes[i])) return;

  const inUse = [document.activeElement, getSelection().anchorNode];
  let position = parent.firstChild;
  for (const child of children) {
    const isInUse = () => child.parentNode === parent && inUse.some(node => child.contains(node));
    if (child === position || isInUse()) position = child.nextSibling;
    else parent.insertBefore(child, position);
  }
}

// patchChildren makes the children of an element equal to a list of nodes, which may include some of its present children.
export function patchChildren(parent, nodes) {
  const listed = new Set(nodes);
  const candidates = Map.groupBy([...parent.childNodes].filter(node => !listed.has(node)), identityOf);

  const children = nodes.map(next => {
    const present = next.parentNode !== parent && candidates.get(identityOf(next))?.shift();
    if (!present) return next;
    patchNode(present, next);
    return present;
  });

  for (const unused of [...candidates.values()].flat()) unused.remove();
  arrange(parent, children);
}
