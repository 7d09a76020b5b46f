// The event handlers of elements, and the rules by which one gesture runs one action:
//   - While the promise that a button's onclick or a form's onsubmit has returned is pending, the handler is not called again.
//   - After a click on a button, the rest of a double click is ignored, whatever is under the pointer by then.
//     A button that is meant to be clicked in quick succession has the attribute data-repeat.
//   - Holding Enter down counts as pressing it once.

const handlers = new WeakMap(); // for each element, an object with a function for each type of event

async function dispatch(event) {
  const element = event.currentTarget;
  const handler = handlers.get(element)[event.type];
  const isAction = event.type === 'submit' || (event.type === 'click' && element.matches('button:not([data-repeat])'));
  if (isAction && element.hasAttribute('aria-busy')) {
    event.preventDefault();
    return;
  }

  const result = handler?.(event);
  if (!isAction || !(result instanceof Promise)) return;

  element.setAttribute('aria-busy', 'true'); // a disabled button would lose the focus
  try {
    await result;
  } finally {
    element.removeAttribute('aria-busy');
  }
}

// setHandler sets an element's handler for a type of event.
export function setHandler(element, type, handler) {
  handlers.set(element, {...handlers.get(element), [type]: handler});
  element.addEventListener(type, dispatch);
}

// copyHandlers replaces the handlers of an element with those of another.
export function copyHandlers(from, to) {
  if (handlers.has(to)) handlers.set(to, {});
  for (const [type, handler] of Object.entries(handlers.get(from) ?? {})) setHandler(to, type, handler);
}

function ignore(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
}

let clickedButton = null; // by the first click of the latest series

function ignoreRepeatedClick(event) {
  if (event.detail === 0) return; // not from a pointer

  const button = event.target.closest?.('button');
  if (event.detail === 1) {
    clickedButton = button;
    return;
  }

  const mayRepeat = clickedButton?.hasAttribute('data-repeat') && button?.hasAttribute('data-repeat');
  if (clickedButton && !mayRepeat) ignore(event);
}

function ignoreHeldEnter(event) {
  if (event.repeat && event.key === 'Enter' && !event.target.matches('textarea')) ignore(event);
}

addEventListener('mousedown', ignoreRepeatedClick, {capture: true}); // it would move the focus, or select text
addEventListener('click', ignoreRepeatedClick, {capture: true});
addEventListener('keydown', ignoreHeldEnter, {capture: true});
