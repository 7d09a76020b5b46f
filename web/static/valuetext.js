// A text area turns CRLF and CR into LF. This module keeps the real end of each line beside it, through every edit.
const lineEnd = /\r\n?|\n/g;
const maxUndoStates = 10000;

// Copying within the console uses a type of its own as well, because Windows converts the line ends of plain text.
const exactType = 'application/x-conclave-text';

const withLF = text => text.replace(lineEnd, '\n');
const endsOf = text => text.match(lineEnd) ?? [];
const countLineEnds = text => text.split('\n').length - 1;

function withEnds(shown, ends) {
  let line = 0;
  return shown.replace(/\n/g, () => ends[line++]);
}

// fingerprint is FNV-1a. It identifies a state of the undo history without keeping its text.
function fingerprint(text) {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return text.length + ':' + hash;
}

// keptParts returns how many characters an edit has kept at the start and at the end, up to the given bounds. Among
// equal characters, such as empty lines, only the bounds tell which ones were edited.
function keptParts(before, after, maxHead, maxTail) {
  const shorter = Math.min(before.length, after.length);
  let tail = 0;
  while (tail < Math.min(shorter, maxTail) && before.at(-1 - tail) === after.at(-1 - tail)) tail++;

  let head = 0;
  while (head < Math.min(shorter - tail, maxHead) && before[head] === after[head]) head++;
  return {head, tail};
}

// describeLineEnds names the line ends of a text, unless all of them are LF.
export function describeLineEnds(text) {
  if (!text.includes('\r')) return '';
  const names = {'\r\n': 'CRLF', '\r': 'CR', '\n': 'LF'};
  return 'Line endings: ' + Array.from(new Set(endsOf(text)), end => names[end]).join(', ') + '.';
}

// exactText returns {get(), set(text)} for the text in a text area, and calls onEdit after each edit. Pasted text keeps
// its line ends, and Enter repeats the end of the line in which it is pressed.
export function exactText(area, onEdit) {
  let shown = '';
  let ends = [];
  let states = []; // {fingerprint, ends} after each edit, for the browser's undo and redo
  let position = 0;
  let selectionStart = 0; // before the edit
  let incoming = null; // what the edit inserts, with its line ends
  let transferred = null; // what was last pasted or dropped

  function set(text) {
    area.value = text;
    shown = area.value;
    ends = endsOf(text);
    states = [{fingerprint: fingerprint(shown), ends}];
    position = 0;
  }

  function send(transfer) {
    const firstLine = countLineEnds(shown.slice(0, area.selectionStart));
    const text = withEnds(shown.slice(area.selectionStart, area.selectionEnd), ends.slice(firstLine));
    transfer.setData('text/plain', text);
    transfer.setData(exactType, text);
  }

  function copy(event) {
    if (area.selectionStart === area.selectionEnd) return;
    send(event.clipboardData);
    event.preventDefault();
    if (event.type === 'cut') document.execCommand('delete'); // the only way that the browser can undo
  }

  function receive(transfer) {
    transferred = transfer.getData(exactType) || transfer.getData('text/plain');
  }

  function prepare(event) {
    selectionStart = area.selectionStart;
    incoming = /^insertFrom(Paste|Drop)$/.test(event.inputType) ? transferred : event.data;
  }

  // revisit takes the line ends from the nearest state with the same text, and reports whether there is one.
  function revisit(step) {
    const wanted = fingerprint(area.value);
    for (let i = position + step; states[i]; i += step) {
      if (states[i].fingerprint !== wanted) continue;
      position = i;
      ends = states[i].ends;
      return true;
    }
    return false;
  }

  function applyEdit() {
    const after = area.value;
    const caret = area.selectionEnd;
    const inserted = withLF(incoming ?? '');
    const known = inserted !== '' && after.endsWith(inserted, caret);
    const {head, tail} = keptParts(shown, after, known ? caret - inserted.length : selectionStart, after.length - caret);

    const line = countLineEnds(shown.slice(0, head));
    const removed = countLineEnds(shown.slice(head, shown.length - tail));
    const added = after.slice(head, after.length - tail);
    const usual = ends[line] ?? ends.at(-1) ?? '\n';
    const addedEnds = added === inserted ? endsOf(incoming ?? '') : endsOf(added).fill(usual);
    if (removed || addedEnds.length) ends = ends.slice(0, line).concat(addedEnds, ends.slice(line + removed));

    states = states.slice(Math.max(0, position - maxUndoStates), position + 1);
    position = states.push({fingerprint: fingerprint(after), ends}) - 1;
  }

  function edited(event) {
    const step = {historyUndo: -1, historyRedo: 1}[event.inputType];
    if (!step || !revisit(step)) applyEdit();
    shown = area.value;
    incoming = null;
    onEdit();
  }

  area.addEventListener('copy', copy);
  area.addEventListener('cut', copy);
  area.addEventListener('dragstart', event => send(event.dataTransfer));
  area.addEventListener('paste', event => receive(event.clipboardData));
  area.addEventListener('drop', event => receive(event.dataTransfer));
  area.addEventListener('beforeinput', prepare);
  area.addEventListener('input', edited);
  return {get: () => withEnds(shown, ends), set};
}
