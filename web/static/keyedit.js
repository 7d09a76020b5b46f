// The editors for the value of a key and for a new key. A write succeeds only if the key is unchanged since it was
// read; otherwise the editor shows both values, and the user decides.
import {call, decode} from './api.js';
import {isLeaseGone, leaseText, put} from './changes.js';
import {difference} from './difference.js';
import {newKey, openDrafts} from './keydrafts.js';
import {nameField} from './keyinput.js';
import {revisionAndTime} from './timeline.js';
import {dialog, h, notice, show} from './ui.js';
import {valueField} from './valuefield.js';

const button = (text, onclick, kind) => h('button', {type: 'button', class: kind, onclick}, text);

// confirmed asks before an action that loses something. The safe answer has the focus.
function confirmed(title, text, action) {
  return dialog(title, close => [
    h('p', null, text),
    h(
      'div',
      {class: 'dialog-actions'},
      h('button', {type: 'button', class: 'primary', autofocus: true, onclick: () => close(null)}, 'Keep editing'),
      button(action, () => close(true), 'bad'),
    ),
  ]);
}

// createEditor builds what both editors share, and adds the editor to drafts until it is closed. The function
// options.write(value) stores a value that has passed the checks; editor.save(write) uses another one instead.
function createEditor(drafts, key, options) {
  const field = valueField(options.value, edited);
  const errorBox = h('div', {class: 'editor-error'});
  const messages = h('div', {'aria-live': 'polite'});
  const submit = h('button', {type: 'submit', class: 'primary'}, options.action);
  const storeInvalid = button('Store as plain text…', saveInvalid, 'quiet');
  storeInvalid.hidden = true;
  const hint = h('span', {class: 'hint'}, options.hint);
  const footer = h(
    'div',
    {class: 'editor-footer'},
    errorBox,
    h('div', {class: 'row'}, submit, button('Cancel', cancel), storeInvalid, hint),
  );
  let pendingWrite = options.write; // what the user has asked for, while invalid JSON awaits confirmation
  const onsubmit = event => {
    event.preventDefault();
    return save();
  };
  const editor = {
    form: h('form', {class: 'edit', onsubmit}, options.before, field.box, options.after, messages, footer),
    modified: () => field.modified() || Boolean(options.modified?.()),
    draft: () => ({key, field: field.draft(), ...options.draft()}),
    resume(draft) {
      field.resume(draft.field);
      options.resume?.(draft);
    },
    onClose() {},
    close(result) {
      if (drafts.get(key) === editor) drafts.delete(key);
      editor.onClose(result);
    },
    report(...content) {
      show(messages, content);
      messages.scrollIntoView({block: 'center'});
    },
    save,
  };

  // edited withdraws the last report, whose comparison and buttons are about the previous text.
  function edited() {
    pendingWrite = options.write;
    show(messages);
    showError();
  }

  // showError updates the message while the user types. Only a refused save is announced as an alert.
  function showError(refused = false) {
    const error = field.error();
    show(errorBox, error && notice(refused ? 'bad' : 'warn', error.message, refused && ' Nothing was saved.'));
    storeInvalid.hidden = !(refused && error?.storable);
    hint.hidden = error !== null;
    return error;
  }

  async function save(write = options.write) {
    const error = showError(true);
    pendingWrite = write;
    if (!error) return store();
    field.reveal(error);
    footer.scrollIntoView({block: 'nearest'});
  }

  async function saveInvalid() {
    const warning = field.error().message + ' Programs that read this key as JSON will fail.';
    if (await confirmed('Store invalid JSON?', warning, 'Store invalid JSON')) await store();
  }

  async function store() {
    if (editor.form.inert) return;
    const focused = document.activeElement;
    editor.form.inert = true; // text that is typed during the request would be lost
    try {
      await pendingWrite(field.value());
    } catch (error) {
      editor.report(notice('bad', error.message));
    }
    editor.form.inert = false;
    if (editor.form.isConnected) (messages.querySelector('button') ?? focused).focus();
  }

  async function cancel() {
    if (
      !editor.modified() ||
      (await confirmed('Discard your changes?', 'They have not been saved.', 'Discard changes'))
    ) {
      editor.close(null);
    }
  }

  drafts.set(key, editor);
  return editor;
}

// valueEditor edits a key that was read as kv. Its onClose gets the revision of the change, or null.
export function valueEditor(drafts, key, kv) {
  let {lease} = kv; // as last seen
  const editor = createEditor(drafts, key, {
    value: decode(kv.value),
    action: 'Save',
    hint: 'Saved only if no other client has changed the key.',
    draft: () => ({kv}),
    write(value) {
      if (editor.modified()) return replace(kv, value);
      editor.report(notice('info', 'The value is unchanged: there is nothing to save.'));
    },
  });

  // replace writes a value in place of seen, which is null for a deleted key.
  async function replace(seen, value, newLease) {
    const result = await put(key, value, seen, newLease);
    if (result.done) editor.close(result.revision);
    else if (result.kv) showChanged(result.kv, value);
    else showDeleted();
  }

  function offer(action, write, alternative) {
    return h('div', {class: 'row'}, button(action, () => editor.save(write)), button(alternative, () => editor.close(null)));
  }

  function showChanged(theirs, mine) {
    lease = theirs.lease;
    editor.report(
      notice('warn', 'Another client changed this key at ', revisionAndTime(theirs.mod_revision), '. Your change was not saved.'),
      h('h3', null, 'Changes from their value to yours'),
      difference(decode(theirs.value), mine),
      offer('Overwrite with mine', value => replace(theirs, value), 'Keep theirs'),
    );
  }

  function showDeleted() {
    editor.report(
      notice('warn', 'This key has been deleted. Your change was not saved.'),
      lease && h('p', null, `The key will be recreated with its lease ${leaseText(lease)}.`),
      offer('Recreate key', recreate, 'Leave it deleted'),
    );
  }

  // recreate keeps the lease. Without it, a lock or registration would never expire.
  async function recreate(value) {
    try {
      await replace(null, value, lease);
    } catch (error) {
      if (!isLeaseGone(error)) throw error;
      editor.report(
        notice('warn', `The key was not recreated, because its lease ${leaseText(lease)} has expired or was revoked.`),
        h('p', null, 'Without a lease, the key will never expire.'),
        offer('Recreate without a lease', latest => replace(null, latest), 'Leave it deleted'),
      );
    }
  }

  return editor;
}

// leaseFor returns the ID of the lease that the form asks for, and grants a new one if necessary.
async function leaseFor(expiry, text) {
  if (!expiry) return '0';
  if (expiry === 'ttl') {
    if (!/^[1-9]\d*$/.test(text)) throw new Error(`The TTL must be a positive number of seconds, not "${text}".`);
    return (await call('lease/grant', {TTL: text})).ID;
  }
  if (!/^[0-9a-f]{1,16}$/i.test(text)) throw new Error(`The lease ID must be hexadecimal, not "${text}".`);
  return BigInt('0x' + text).toString();
}

// newKeyEditor creates a key whose name starts with prefix. Its onClose gets the key, or null.
export function newKeyEditor(drafts, prefix) {
  const name = nameField(prefix);
  const detail = h('input', {type: 'text', hidden: true, size: 16});
  const expiry = h(
    'select',
    null,
    h('option', {value: ''}, 'never'),
    h('option', {value: 'ttl'}, 'after a TTL (seconds)'),
    h('option', {value: 'lease'}, 'with an existing lease'),
  );
  function showDetail() {
    detail.hidden = !expiry.value;
    detail.setAttribute('aria-label', expiry.value === 'ttl' ? 'Seconds' : 'Lease ID in hexadecimal');
    detail.value = expiry.value === 'ttl' ? '60' : '';
  }
  expiry.addEventListener('change', showDetail);

  const editor = createEditor(drafts, newKey, {
    value: new Uint8Array(),
    action: 'Create key',
    before: [h('h2', null, 'New key'), name.box],
    after: h('div', {class: 'row'}, h('label', null, 'Expires ', expiry), detail),
    modified: () => name.key() !== prefix,
    draft: () => ({prefix, name: name.key(), expiry: expiry.value, detail: detail.value}),
    resume(draft) {
      name.set(draft.name);
      expiry.value = draft.expiry;
      showDetail();
      detail.value = draft.detail;
    },
    async write(value) {
      if (name.error()) throw new Error(name.error());
      const key = name.key();
      const lease = await leaseFor(expiry.value, detail.value);
      const result = await put(key, value, null, lease);
      if (result.done) return editor.close(key);
      if (expiry.value === 'ttl') call('lease/revoke', {ID: lease}).catch(() => {}); // otherwise it expires
      editor.report(notice('warn', 'This key already exists. Nothing was written: choose another name.'));
    },
  });
  return editor;
}

// resumeDrafts opens an editor for each result of unsavedDrafts.
export function resumeDrafts(saved) {
  const drafts = openDrafts();
  for (const draft of saved) {
    const editor = draft.key === newKey ? newKeyEditor(drafts, draft.prefix) : valueEditor(drafts, draft.key, draft.kv);
    editor.resume(draft);
  }
}
