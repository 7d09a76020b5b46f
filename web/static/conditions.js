// Health conditions, as conclave status prints them: a message, and its remedies with each command on its own line.
import {command, h, localCommand, quote, withCode} from './ui.js';

// conditionView shows a condition. Without remedies it shows line, which is all that older members send.
export function conditionView(condition, line) {
  const {message, remedies = []} = condition ?? {};
  if (remedies.length === 0) return withCode(line);
  if (remedies.length === 1 && !remedies[0].command) return line;
  return [message, remedies.map(remedyView)];
}

function remedyView({text, command: words, on_host: onHost}) {
  if (!words) return h('div', {class: 'remedy'}, text);
  const line = words.map(quote).join(' ');
  return h('div', {class: 'remedy'}, text && text + ':', onHost ? localCommand(line) : command(line));
}

// isWarning selects the details that belong beside the health, although they do not change it.
export const isWarning = detail => detail.condition?.severity === 'warning';
