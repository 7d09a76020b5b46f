// Describes the preview, the progress and the result of a revert, as client/consoleproxy reports them.
import {fromBase64, spell, word} from './keyname.js';
import {showSpaces} from './names.js';
import {timeOf} from './timeline.js';
import {command, countOf, h, notice, number} from './ui.js';

export const keysOf = count => countOf(count, 'key');
export const writesOf = ({created, changed, deleted}) => created + changed + deleted;

const nameOf = encoded => showSpaces(spell(fromBase64(encoded)));
const scopeOf = ({prefix}) => prefix ? ['the keys with the prefix ', h('code', null, nameOf(prefix))] : 'all keys';

// revertCommand returns the command that reverts a prefix. A NUL byte is left as it is, so that nothing is offered to copy.
export function revertCommand(prefix, revision) {
  const separator = prefix.startsWith('-') ? '-- ' : '';
  return `conclave revert --to-rev ${revision} --prefix ${separator}${word(prefix) ?? prefix}`;
}

const commandForTarget = preview => revertCommand(fromBase64(preview.prefix), preview.revision);

// commandForPlan returns the command that applies or resumes exactly the plan of a preview.
export const commandForPlan = preview => preview.command ?? commandForTarget(preview);

function keyList(label, {keys, unlisted}) {
  if (!keys) return null;
  const line = ({key, change, skipped}) => skipped ? `skip ${nameOf(key)} (${skipped})` : `${change} ${nameOf(key)}`;
  return h('ul', {class: 'named', tabindex: 0, 'aria-label': label},
    keys.map(key => h('li', {class: 'key'}, line(key))),
    unlisted > 0 && h('li', null, `and ${keysOf(unlisted)} more`));
}

const skippedSentences = (verb, {skipped = []}) => skipped.map(({count, reason}) => ` ${verb} ${keysOf(count)} (${reason}).`);

// previewText is what the user confirms.
export function previewText(preview) {
  const {created, changed, deleted} = preview;
  return [
    h('p', null, 'Reverting ', scopeOf(preview), ` to revision ${preview.revision}`, timeOf(preview.revision, ' of '),
      ` will create ${number(created)}, change ${number(changed)} and delete ${keysOf(deleted)}:`),
    keyList('Keys to revert', preview),
    h('p', null, `Keys that change after revision ${preview.preview_revision} are skipped.`, skippedSentences('Skipping', preview)),
  ];
}

// notApplicableText explains a preview that has no writes, or that only the command may apply.
export function notApplicableText(preview) {
  const needsCommand = preview.kubernetes || preview.failed > 0;
  const verdict = preview.kubernetes ?
    ['Kubernetes objects are read-only in the console, and ', scopeOf(preview), ' include some. Nothing was written.'] :
    ['There is nothing to write in order to revert ', scopeOf(preview), ` to revision ${preview.revision}.`];
  return [
    notice(needsCommand ? 'warn' : 'info', verdict, skippedSentences('Skipping', preview)),
    keyList('Keys that differ', preview),
    needsCommand && [h('p', null, 'Use the command, which explains what it skips:'), command(commandForTarget(preview))],
  ];
}

// progressText describes a running revert.
export function progressText({preview, done}) {
  const total = writesOf(preview);
  return [
    notice('info', 'Reverting ', scopeOf(preview), ` to revision ${preview.revision}: ${number(done)} of ${keysOf(total)} done.`,
      ' It continues if you leave this page.'),
    h('progress', {max: total, value: done, 'aria-label': 'Progress of the revert'}),
  ];
}

// unknownText is for a running revert whose state cannot be loaded.
export function unknownText({preview}) {
  return [
    notice('warn', 'The outcome of reverting ', scopeOf(preview), ' is unknown. If the console has stopped, the revert may be incomplete.',
      ' To finish it, run:'),
    command(commandForPlan(preview)),
  ];
}

function undoSentence(result) {
  if (result.undoable || (writesOf(result) === 0 && !result.uncertain)) return null;
  return [` There is no undo, because other clients may have written these keys too. Reverting them to revision ${result.base}`,
    ' would undo their writes as well.'];
}

// resultText describes a revert that has ended.
export function resultText({preview, result}) {
  const {created, changed, deleted, error} = result;
  const warning = result.failed > 0 ? 'warn' : 'good';
  return [
    notice(error ? 'bad' : warning,
      error && [h('b', null, 'The revert is incomplete: '), error, '. '],
      `Reverted ${keysOf(writesOf(result))}`, preview.prefix && [' with the prefix ', h('code', null, nameOf(preview.prefix))],
      ` to revision ${preview.revision}: created ${number(created)}, changed ${number(changed)} and deleted ${number(deleted)}.`,
      result.uncertain && ' More keys may have been written.',
      skippedSentences('Skipped', result),
      undoSentence(result)),
    keyList('Keys skipped after the preview', result),
    error && [h('p', null, 'To finish it, run:'), command(commandForPlan(preview))],
  ];
}
