// What can be restored from the backups, and how to test that.
import {call} from './api.js';
import {now} from './clock.js';
import {refresh} from './refresh.js';
import {may} from './rights.js';
import {bytes, command, h, localCommand, notice, number, pageHeader, patch, quote, show, tile, unbroken, when, withCode} from './ui.js';

export const id = 'backups', title = 'Backups';

const ago = seconds => when(now() / 1000 - seconds);

const card = (heading, ...content) => h('section', {class: 'card', 'aria-label': heading}, h('h2', null, heading), content);

function drawNone(members, session) {
  const saved = Math.min(...members.map(m => m.raft.unsaved_seconds ?? 0));
  return [notice('warn', 'Automatic backups are not configured.'),
    h('div', {class: 'card-list'},
      card('Back up automatically', h('p', null, 'Restart each member with ', h('code', null, '--backup-to'), ' and a directory or a bucket. A restore then loses at most one hour by default.')),
      may(session, 'saveSnapshot') && card('Save a snapshot now', command('conclave snapshot save backup.db'),
        members.length > 0 && h('p', {class: 'hint'}, 'Last snapshot or member start: ', ago(saved), '.')))];
}

const takesBackups = ({id, raft}) => raft.backup.own || raft.leader === id;

// ageOf returns the age of a member's newest stored snapshot in seconds, or Infinity.
function ageOf({raft: {backup}}) {
  const {name, age_seconds: age = 0} = backup.stored;
  return name ? age : Infinity;
}

// newestOf returns the member that knows the newest snapshot. Those that take backups count first, because the
// others may still report one that is gone.
function newestOf(members) {
  const taking = members.filter(takesBackups);
  return (taking.length > 0 ? taking : members).reduce((a, b) => ageOf(b) < ageOf(a) ? b : a);
}

function destination(members) {
  const places = [...new Set(members.map(m => m.raft.backup.destination).filter(Boolean))];
  const {own, stored} = members[0].raft.backup;
  if (places.length === 0) return 'unknown';
  if (stored?.command) return 'A command';
  return [places.map(place => h('div', null, h('code', null, unbroken(place)))),
    h('div', {class: 'hint'}, own ? 'Each member writes to its own host' : 'The leader writes for the whole cluster')];
}

// tiles shows the conclusions of conclave status. The page draws none of its own.
function tiles(details, members, newest) {
  const point = details.find(d => d.name === 'backup'), lag = details.find(d => d.name === 'backup-lag');
  const [time, ...remarks] = (point?.text ?? 'unknown').replace(/^restorable to /, '').split('; ');
  const {revision, size_bytes: size} = newest.raft.backup.stored ?? {};
  return h('dl', {class: 'card tiles backup-tiles'},
    tile('history', 'Restorable to', h('dd', {class: point?.state === 'ok' ? 'good' : 'warn'}, time,
      h('div', {class: 'hint'}, [...remarks, ...lag && lag.state !== 'ok' ? ['lag: ' + lag.text] : []].join('; ')))),
    tile('archive', 'Newest snapshot', h('dd', null, ageOf(newest) === Infinity ? 'none' : ago(ageOf(newest)),
      revision && h('div', {class: 'hint'}, 'Revision ' + number(revision)))),
    tile('database', 'Snapshot size', h('dd', null, size ? bytes(size) : 'unknown')),
    tile('folder', 'Destination', h('dd', null, destination(members))));
}

// restoreTest shows a dry run. Members report a bucket without its endpoint, so the command takes that from their settings.
// --restore-cas new needs neither the cluster secret nor a continuous backup.
function restoreTest({name, figures, raft: {backup}}) {
  const {destination: place = '', encrypted_to: keys = 'none', own, stored} = backup;
  const source = stored?.command ? 'snapshot.db' : /^(\/|file:\/)/.test(place) && place;
  const encrypted = keys !== 'none', secured = Boolean(figures?.certificate_ends);
  const flags = [source && quote(source), '--dry-run', encrypted && '--decrypt-key-file backup.key', secured && '--restore-cas new'];

  return card('Test a restore',
    h('p', null, 'This verifies the backups, and changes nothing. ',
      stored?.command ? ['Fetch a backup as ', h('code', null, source), ', and run it there'] : ['Run it as root on the host of ', own ? h('b', null, name) : 'a member'],
      encrypted && [', with your private key in ', h('code', null, 'backup.key')], '.'),
    localCommand(['conclave restore', ...flags.filter(Boolean)].join(' ')),
    !source && h('p', {class: 'hint'}, 'It reads the settings of conclave.service. If you start the member with flags, add them.'),
    secured && h('p', {class: 'hint'}, 'With the built-in CA, ', h('code', null, '--restore-cas keep'), ' also tests the cluster secret.'));
}

// silentMembers says which members the page knows nothing about. Each has its own backup settings.
function silentMembers({members = []}) {
  const names = members.filter(m => !m.raft).map(m => m.name || m.id);
  return names.length > 0 && notice('warn', `This page is incomplete: it has no report from ${names.join(', ')}.`);
}

function draw({members = [], status: {details = []} = {}, findings = []}, session) {
  const answered = members.filter(m => m.raft).sort((a, b) => (a.name ?? '').localeCompare(b.name ?? '', 'en', {numeric: true}));
  const configured = answered.filter(m => m.raft.backup);
  if (configured.length === 0) return drawNone(answered, session);

  const {problems = [], note = ''} = findings.find(f => f.check === 'last-snapshot') ?? {};
  const notes = note.split('\n').slice(1).filter(text => !text.startsWith('newest snapshot: ')); // the tiles have these two
  const newest = newestOf(configured);
  return [problems.map(problem => notice('warn', withCode(problem))), tiles(details, configured, newest), notes.map(text => notice('info', withCode(text))),
    h('div', {class: 'card-list'}, restoreTest(newest))];
}

export function open(main, params, session) {
  const closed = new AbortController();
  const content = h('div');
  const page = refresh({
    signal: closed.signal,
    async load(signal) {
      await session.known; // the flags of commands
      return call('conclave/overview/show', {}, {signal});
    },
    draw: overview => patch(content, silentMembers(overview), draw(overview, session)),
  });

  show(main, pageHeader(title, 'How much a restore would lose.'), page.status, content);
  return () => closed.abort();
}
