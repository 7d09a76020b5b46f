// Identifies the user, by the browser's certificate or by name and password.
import {call, disconnect, Refusal, signIn, signedIn} from './api.js';
import {icon} from './icons.js';
import {openDrafts} from './keydrafts.js';
import {showSpaces} from './names.js';
import {allGrants, loadGrants, noGrants} from './rights.js';
import {dialog, h, notice, show} from './ui.js';

// grantsOf returns a user's grants, or none if the cluster refuses to tell them.
function grantsOf(user, rights) {
  return loadGrants(user, rights).catch(error => {
    if (error instanceof Refusal && !error.unavailable && !error.again) return noGrants;
    throw error;
  });
}

// whoAmI resolves to {auth, user, grants, named}. named is the certificate's name if no such user exists.
export async function whoAmI() {
  const [{enabled}, {user = '', exists = false, rights}] = await Promise.all([call('auth/status'), call('conclave/access/check')]);
  const named = exists ? '' : user;

  if (!enabled) return {auth: false, user, named, grants: allGrants};
  if (!exists) return {auth: true, user: '', named, grants: noGrants};
  return {auth: true, user, named, grants: await grantsOf(user, rights)};
}

// endSession empties the page and loads it again, so that nothing of the user's is left in any module. If there is a
// prompt, the new page asks for a sign-in with it. The drafts wait there, in case the same user returns.
export function endSession(session, prompt, drafts = []) {
  disconnect();
  openDrafts().clear(); // or the browser would ask whether to stay
  show(document.body);

  const [view] = location.hash.split('?'); // the rest may name a key
  history.replaceState({ended: {user: session.user, address: location.hash, prompt, drafts}}, '', location.pathname + view);
  location.reload();
}

// takeEndedSession returns {user, address, prompt, drafts} of the session whose end has loaded this page, or an empty object.
export function takeEndedSession() {
  const ended = history.state?.ended ?? {};
  history.replaceState(null, '');
  return ended;
}

// askWho prompts the user to sign in, and resolves to whether that was done.
export function askWho(why) {
  return dialog('Sign in', close => {
    const told = h('div', {'aria-live': 'assertive'});
    const name = h('input', {name: 'name', autocomplete: 'username', required: true, autocapitalize: 'none', spellcheck: 'false', autofocus: true});
    const password = h('input', {name: 'password', type: 'password', autocomplete: 'current-password', required: true});
    const go = h('button', {type: 'submit', class: 'primary'}, 'Sign in');
    const submit = async e => {
      e.preventDefault();
      go.disabled = true;
      try {
        await signIn(name.value, password.value);
        close(true);
      } catch (error) {
        show(told, notice('bad', /invalid user ID or password/.test(error.message) ? 'Invalid name or password.' : error.message));
        password.value = '';
        password.focus();
      }
      go.disabled = false;
    };
    return h('form', {class: 'signin', onsubmit: submit},
      why && h('p', null, why), h('label', {class: 'field'}, 'Name', name), h('label', {class: 'field'}, 'Password', password), told,
      h('div', {class: 'dialog-actions'}, go, h('button', {type: 'button', onclick: () => close(false)}, 'Cancel')),
      h('p', {class: 'hint'}, 'The session is kept only in this page: reloading signs you out.'));
  }).then(Boolean);
}

// userMenu shows who is signed in, with a button to sign out or switch users. enter asks for a sign-in if nobody is.
export function userMenu(session, enter) {
  if (!session.auth) return null;

  const button = (text, onclick) => h('button', {type: 'button', class: 'quiet small', onclick}, text);
  if (!session.user) return button('Sign in', enter);

  const user = method => h('span', null, icon('user'), h('b', null, showSpaces(session.user)), method);
  if (signedIn()) return [user(), button('Sign out', () => endSession(session))];
  return [
    user(h('span', {class: 'method'}, ' (by certificate)')),
    button('Switch user', () => endSession(session, 'Sign in as another user.')),
  ];
}
