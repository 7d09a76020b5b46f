// Open editors. An editor outlives the view that shows it, so that no navigation within the console loses an edit.
// Drafts are only in memory: leaving the page asks first. Signing out ends them, but an expired session does not.

// newKey stands for the key of the form that creates one. No real key is empty.
export const newKey = '';

const editors = new Map();

addEventListener('beforeunload', event => {
  if ([...editors.values()].some(editor => editor.modified())) event.preventDefault();
});

// openDrafts returns the editors as a Map by key, without those that have no changes. An editor is
// {form, modified(), draft(), resume(draft), onClose}; the view that shows it sets onClose.
export function openDrafts() {
  for (const [key, editor] of editors) {
    if (!editor.form.isConnected && !editor.modified()) editors.delete(key);
  }
  return editors;
}

// unsavedDrafts returns the state of the editors that have changes, as plain data.
export const unsavedDrafts = () => [...editors.values()].filter(editor => editor.modified()).map(editor => editor.draft());
