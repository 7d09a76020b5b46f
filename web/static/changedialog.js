// The dialog of every change on the pages for access and certificates. It shows the effect and the command, and makes the
// change only if both still hold when the user confirms. While it is open, nothing has been changed, so Cancel always cancels.
import {announcementOf, effectOf, followUpOf, preview} from './effect.js';
import {takeSteps} from './steps.js';
import {clusterNameField, command, dialog, h, notice, patch, show, showResult, withCode} from './ui.js';

const readTimeout = 10000; // milliseconds

const changesOf = plan => plan.steps?.map(step => step.change).filter(Boolean) ?? [];

// A Review is a plan with its preview, which is null until loaded resolves. It takes the preview of an earlier review with
// the same changes.
class Review {
  preview = null;

  constructor(plan, earlier) {
    this.plan = plan;
    this.changes = JSON.stringify(changesOf(plan));
    this.request = earlier?.changes === this.changes ? earlier.request : preview(changesOf(plan));
    this.loaded = this.request.then(result => {
      this.preview = result;
    });
  }

  get canBeConfirmed() {
    return Boolean(this.plan.steps && this.preview && !this.preview.refusal);
  }

  // announcement is equal for two reviews that tell the user the same.
  get announcement() {
    return JSON.stringify([this.canBeConfirmed, this.plan.line, this.plan.facts, announcementOf(this.preview)]);
  }

  get content() {
    const {refusal, notes, line} = this.plan;
    const hasChanges = changesOf(this.plan).length > 0;
    return [refusal && notice('warn', withCode(refusal)), notes?.(), hasChanges && effectOf(this.preview), line && command(line)];
  }
}

function changeForm({title, verb = title, fields, dangerIn, read, plan}, firstState, close, closed) {
  const about = h('div', {'aria-live': 'polite'});
  const problem = h('div');
  const name = dangerIn && clusterNameField(dangerIn.cluster);
  const submit = h('button', {type: 'submit', class: name ? 'primary bad' : 'primary'}, verb);
  let state = firstState;
  let shown;

  function draw() {
    patch(about, shown.content);
    submit.disabled = !shown.canBeConfirmed || Boolean(name && !name.isTyped());
  }

  function display(review) {
    shown = review;
    draw();
    review.loaded.then(draw);
  }

  async function confirm() {
    const announced = shown;
    state = await read?.(AbortSignal.any([closed, AbortSignal.timeout(readTimeout)]));
    const current = new Review(plan(state));
    await current.loaded;

    const wasEdited = shown !== announced;
    if (wasEdited || closed.aborted) return;
    if (current.announcement === announced.announcement) {
      close(current);
      return;
    }

    display(current);
    showResult(problem, notice('warn', 'The cluster changed while this dialog was open, so nothing was done. Review the change again.'));
  }

  function oninput() {
    show(problem);
    display(new Review(plan(state), shown));
  }

  async function onsubmit(event) {
    event.preventDefault();
    try {
      await confirm();
    } catch (error) {
      showResult(problem, notice('bad', 'Nothing was changed: ', withCode(error.message)));
    }
  }

  oninput();
  return h('form', {class: 'dialog-form', oninput, onsubmit}, fields, about, name?.element, problem,
    h('div', {class: 'dialog-actions'}, submit, h('button', {type: 'button', onclick: () => close(null)}, 'Cancel')));
}

// change asks for a change, and makes it. It resolves to {steps, response, followUp}, with the response of the last step and
// what is left for the user to do, or to null if it was canceled. Only title and plan are required.
//   title, verb   name the dialog and its button.
//   fields        are the inputs of the form.
//   dangerIn      is the session, if the change cannot be taken back. The cluster's name must then be typed.
//   read(signal)  resolves to the state of the cluster on which the plan depends.
//   plan(state)   is called after each input, and returns these, all of them optional:
//     steps    from steps.js. Without them, the form cannot be submitted.
//     refusal  says why not.
//     line     is the command that does the same.
//     notes()  returns more to read, and facts is the data in it that must still hold at the confirmation.
export async function change(options) {
  const state = await options.read?.(AbortSignal.timeout(readTimeout));
  const review = await dialog(options.title, (close, closed) => changeForm(options, state, close, closed));
  if (!review) return null;

  const response = await takeSteps(review.plan.steps);
  return {steps: review.plan.steps, response, followUp: followUpOf(review.preview)};
}

// showFailure shows an error in an element or, if the user has left its page, in a dialog.
function showFailure(told, error) {
  const message = notice('bad', withCode(error.message));
  if (told.isConnected) {
    showResult(told, message);
    return;
  }
  dialog('The change failed', close => [
    message,
    h('div', {class: 'dialog-actions'}, h('button', {type: 'button', onclick: () => close(null)}, 'Close')),
  ]);
}

// actionsOf returns a function that makes a click handler of an action. An action resolves to a message, to a list of a message
// and advice, or to nothing if it was canceled. The handler shows that in told, and loads the page again, also after a failure.
// After a success, the focus returns to the button, if the page still has it.
export const actionsOf = (told, reload) => action => async event => {
  let button = event.currentTarget;
  try {
    const [text, ...advice] = [await action()].flat();
    if (!text) return;

    showResult(told, notice('good', text), advice);
  } catch (error) {
    showFailure(told, error);
    button = null;
  }

  await reload();
  if (button?.isConnected && document.activeElement === told) button.focus({preventScroll: true});
};
