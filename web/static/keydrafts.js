// Open editors. An editor outlives the view that shows it, so that no navigation within the console loses an edit.
// Drafts are only in memory: leaving the page asks first. Signing out reloads the page, and so ends them.

// newKey stands for the key of the form that creates one. No real key is empty.
export const newKey = '';

const editors = new Map();

addEventListener('beforeunload', event => {
  if ([...editors.values()].some(editor => editor.modified())) event.preventDefault();
});

// openDrafts returns the editors as a Map by key, without those that have no changes. An editor is
// {form, modified(), onClose}; the view that shows it sets onClose.
export function openDrafts() {
  for (const [key, editor] of editors) {
    if (!editor.form.isConnected && !editor.modified()) editors.delete(key);
  }
  return editors;
}
