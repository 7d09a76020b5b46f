// What can be restored from the backups.
import {call} from './api.js';
import {now} from './clock.js';
import {badge, command, h, localCommand, notice, pageHeader, quote, sectionHeader, show, table, when, withCode} from './ui.js';

export const id = 'backups', title = 'Backups';

const ago = seconds => when(now() / 1000 - seconds);

const card = (heading, ...content) => h('section', {class: 'card'}, h('h2', null, heading), content);

function drawNone(members) {
  const saved = Math.min(...members.map(m => m.raft.unsaved_seconds ?? 0));
  return [notice('warn', 'Automatic backups are not configured.'),
    h('div', {class: 'card-list'},
      card('Back up automatically', h('p', null, 'Restart each member with ', h('code', null, '--backup-to'), ' and a directory or a bucket. A restore then loses at most one hour by default.')),
      card('Save a snapshot now', command('conclave snapshot save backup.db'),
        members.length > 0 && h('p', {class: 'hint'}, 'Last snapshot or member start: ', ago(saved), '.')))];
}

const takesBackups = ({id, raft}) => raft.backup && (raft.backup.own || raft.leader === id);
const age = b => b.age_seconds ?? 0; // negative if there is no backup

// row shows what one member knows.
function row({id, name, raft}) {
  const b = raft?.backup, member = h('b', null, name || id);
  if (!b) return [member, '', '', raft ? badge('warn', 'Not configured') : badge('bad', 'Not responding')];
  const role = takesBackups({id, raft}) ? 'Takes backups' : 'Stands by';
  return age(b) < 0 ? [member, 'none', '', role] : [member, h('code', null, b.newest), ago(age(b)), role];
}

// assessment shows the conclusions of conclave status and conclave doctor. The page draws none of its own.
function assessment({status: {details = []} = {}, findings = []}) {
  const {state, problems = [], note = ''} = findings.find(f => f.check === 'last-snapshot') ?? {};
  const lines = details.filter(d => d.name === 'backup' || d.name === 'backup-lag');
  const kind = line => state === 'failed' ? 'bad' : state === 'ok' && line.state === 'ok' ? 'good' : 'warn';
  return [lines.map(line => notice(kind(line), line.label + ': ', withCode(line.text))),
    problems.map(problem => notice('bad', withCode(problem))),
    note.split('\n').filter(text => text && text !== lines[0]?.text).map(text => notice(state === 'unknown' ? 'warn' : 'info', withCode(text)))];
}

function draw(overview) {
  const members = (overview.members ?? []).sort((a, b) => (a.name ?? '').localeCompare(b.name ?? '', 'en', {numeric: true}));
  const answered = members.filter(m => m.raft), first = answered.find(m => m.raft.backup);
  if (!first) return drawNone(answered);
  const sample = answered.filter(takesBackups).map(m => m.raft.backup).find(b => age(b) >= 0);
  return [assessment(overview),
    sectionHeader('Members', h('span', {class: 'hint'}, first.raft.backup.own ? 'Each member keeps its own backups.' : 'The leader takes backups for the whole cluster.')),
    table(['Member', 'Newest snapshot', 'Started', 'Role'], members.map(row)),
    h('div', {class: 'card-list'},
      card('Restore a backup',
        h('p', null, 'A restore creates new members from a backup. To list the backups, run ', h('code', null, 'conclave snapshot list'), ' with the members’ ', h('code', null, '--backup-to'), ' destination.'),
        sample && [h('p', null, 'To inspect one, run this where the file is:'), localCommand('conclave snapshot status ' + quote(sample.newest))]),
      card('Save a snapshot now', command('conclave snapshot save backup.db')))];
}

export function open(main, params, session) {
  const ended = new AbortController(), content = h('div', {class: 'stacked'}, h('p', {class: 'empty', role: 'status'}, 'Loading.'));
  let timer;
  const load = async () => {
    try {
      const overview = await call('conclave/overview/show', {}, {signal: ended.signal});
      await session.known; // the flags of commands
      if (!content.contains(document.activeElement)) show(content, draw(overview));
    } catch (e) {
      if (e.name === 'AbortError') return;
      show(content, notice('bad', e.message));
    }
    timer = setTimeout(load, 30000);
  };
  show(main, pageHeader(title, 'How much a restore would lose.'), content);
  load();
  return () => { ended.abort(); clearTimeout(timer); };
}
