// Offers to revert the keys that the key browser shows, and follows the user's last revert. `conclave console` plans
// and runs it with the code of `conclave revert`. A member does not, so its console shows the command.
import {call, proxy} from './api.js';
import {toBase64} from './keyname.js';
import {refresh} from './refresh.js';
import {
  commandForPlan, keysOf, notApplicableText, previewText, progressText, resultText, revertCommand, unknownText, writesOf,
} from './reverttext.js';
import {timeOf} from './timeline.js';
import {command, danger, focusMessage, h, notice, patch, show, showResult} from './ui.js';

const progressInterval = 400; // milliseconds

const request = (route, body, signal) => call('console/revert/' + route, body, {signal});

// release frees a plan early. If that fails, a later preview replaces it.
const release = preview => request('discard', {id: preview.id}).catch(() => {});

// revertPanel returns:
//   element       for the top of the key browser.
//   offer(place)  shows that the keys are those of place.revision, if there is one. place has prefix, revision, revertible,
//                 and current, the address of the current revision.
//   withdraw()    cancels the offer and its pending preview, because other keys are about to be shown.
//   end()         is called when the page is left.
export function revertPanel(session) {
  const past = h('div');
  const messages = h('div', {'aria-live': 'polite'});
  const lastRevert = h('div', {class: 'last-revert'});
  let offered = new AbortController();
  let following = new AbortController();
  let ended = false;

  // follow shows the user's last revert, until it has ended. running is its status, if that is already known.
  function follow(running = null) {
    following.abort();
    if (ended) return;

    following = new AbortController();
    const content = h('div');
    const draw = ({revert}) => {
      running = revert?.result ? null : revert;
      if (!running) following.abort();
      patch(content, revert && (running ? progressText(revert) : [resultText(revert), resultActions(revert)]));
    };
    const stale = reason => {
      if (running) patch(content, unknownText(running), h('p', {class: 'hint'}, reason));
    };

    show(lastRevert, content);
    if (running) draw({revert: running});
    refresh({signal: following.signal, interval: progressInterval, load: signal => request('status', {}, signal), draw, stale});
  }

  function resultActions({preview, result}) {
    const undo = () => previewAndApply('undo', {id: preview.id});
    const dismiss = async () => {
      await release(preview);
      follow();
    };
    return h('div', {class: 'row'},
      result.undoable && h('button', {type: 'button', onclick: undo}, 'Undo the revert'),
      h('button', {type: 'button', class: 'quiet', onclick: dismiss}, 'Dismiss'));
  }

  async function isConfirmed(preview) {
    const writes = writesOf(preview);
    if (writes === 0 || preview.kubernetes) {
      showResult(messages, notApplicableText(preview));
      return false;
    }
    show(messages);
    return danger('Revert ' + keysOf(writes), session.cluster, commandForPlan(preview), previewText(preview));
  }

  async function apply(preview) {
    let started = null;
    try {
      started = (await request('apply', {id: preview.id})).revert;
    } finally {
      follow(started); // it may have started although the response was lost
    }
    focusMessage(lastRevert);
  }

  async function previewAndApply(route, body) {
    const {signal} = offered;
    try {
      show(messages, notice('info', 'Comparing the keys.'));
      const preview = await request(route, body, signal);
      if (await isConfirmed(preview)) await apply(preview);
      else release(preview);
    } catch (error) {
      if (!signal.aborted) showResult(messages, notice('bad', error.message));
    }
  }

  function offer({prefix, revision, revertible, current}) {
    if (!revision) return;
    const revert = () => previewAndApply('preview', {prefix: toBase64(prefix), revision: String(revision)});
    const button = revertible && proxy && h('button', {type: 'button', onclick: revert}, 'Revert to this revision');
    show(past,
      notice('warn', 'Viewing keys at revision ' + revision, timeOf(revision, ', written at '), '. ',
        h('span', {class: 'row'}, h('a', {href: current}, 'Back to the current revision'), button)),
      revertible && !proxy && [
        h('p', null, 'To revert these keys to this revision, run this command, or use ', h('code', null, 'conclave console'), ':'),
        command(revertCommand(prefix, revision)),
      ]);
  }

  function withdraw() {
    offered.abort();
    offered = new AbortController();
    show(messages);
    for (const button of past.querySelectorAll('button')) button.disabled = true;
  }

  function end() {
    ended = true;
    offered.abort();
    following.abort();
  }

  if (proxy) follow();
  return {element: h('div', null, past, messages, lastRevert), offer, withdraw, end};
}
