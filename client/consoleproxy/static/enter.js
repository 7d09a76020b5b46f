// Exchanges the token in the address for a session, and opens the console. api.js reads the session.
const state = document.getElementById('state');
const token = location.hash.slice(1);
state.textContent = 'Signing in...';
history.replaceState(null, '', '/');
addEventListener('hashchange', () => location.reload()); // another link was pasted into this tab
try {
  const {session = ''} = JSON.parse(localStorage.getItem('conclave-proxy')) ?? {};
  const response = await fetch('/session', {method: 'POST', headers: {'Conclave-Token': token, 'Conclave-Session': session}});
  const result = await response.json();
  if (!response.ok) throw new Error(result.message);
  localStorage.setItem('conclave-proxy', JSON.stringify(result));
  location.replace('/console/');
} catch (e) {
  state.textContent = e.message;
}
