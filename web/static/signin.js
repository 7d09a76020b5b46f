// Identifies the user, by the browser's certificate or by name and password.
import {call, signIn, signedIn, signOut, whenRefused} from './api.js';
import {icon} from './icons.js';
import {allGrants, loadGrants, noGrants} from './rights.js';
import {dialog, h, notice, show} from './ui.js';

// whoAmI fills in auth, user and grants of the session. named is the certificate's name if no such user exists.
export async function whoAmI(session) {
  const [{enabled}, {user = '', exists = false, rights}] = await Promise.all([call('auth/status'), call('conclave/access/check')]);
  session.auth = Boolean(enabled);
  session.user = session.auth && !exists ? '' : user;
  session.named = user && !exists ? user : '';

  if (!session.auth) session.grants = allGrants;
  else session.grants = session.user ? await loadGrants(session.user, rights).catch(() => noGrants) : noGrants;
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

// userMenu shows who is signed in, with a button to sign out or switch users.
export function userMenu(session, again) {
  if (!session.auth) return null;
  const button = signedIn() ?
    h('button', {type: 'button', class: 'quiet small', onclick: () => { signOut(); again(); }}, 'Sign out') :
    h('button', {type: 'button', class: 'quiet small', onclick: async () => { if (await askWho()) again(); }}, session.user ? 'Switch user' : 'Sign in');
  return [session.user ? h('span', null, icon('user'), h('b', null, session.user), !signedIn() && h('span', {class: 'method'}, ' (by certificate)')) : null, button];
}

// askAgain has requests that are refused for want of a login wait for one. again is told of it,
// givenUp that the user wants none, and denied that a right was missing.
export function askAgain(again, givenUp, denied) {
  whenRefused(async () => {
    const done = await askWho(signedIn() ? 'Your session has expired. Sign in again to continue.' : 'Sign in to continue.');
    setTimeout(done ? again : givenUp); // after the request, which may be one of theirs
    return done;
  }, denied);
}
