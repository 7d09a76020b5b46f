// The front page: the cluster's health, its members, and its recent load.
import {learn} from './alive.js';
import {call} from './api.js';
import {chart} from './chart.js';
import {conditionRow, conditionsOf, hasProblems, hasRow, warningBadge} from './conditions.js';
import {memberCards} from './members.js';
import {refresh} from './refresh.js';
import {renewals} from './renewal.js';
import {bytes, h, healthKind, number, pageHeader, patch, sectionHeader, show, statusIcon, tile, withCode} from './ui.js';

export const id = 'cluster', title = 'Cluster';

// Both in milliseconds.
const interval = 900;
const historyInterval = 5000;

export function open(main, params, session) {
  const closed = new AbortController();
  const header = h('div', null, pageHeader(title));
  const health = h('div', {role: 'status'});
  const content = h('div');
  const renewingOf = renewals(session, closed.signal, () => page.now());
  let last; // the latest overview, with the latest history
  let historyTime = -Infinity;

  function load(signal) {
    const wantsHistory = performance.now() - historyTime > historyInterval;
    return call('conclave/overview/show', wantsHistory ? {history: true} : {}, {signal});
  }

  function draw(overview) {
    if (overview.history) historyTime = performance.now();
    last = {history: last?.history, ...overview};
    learn(session, overview);
    session.showHealth(overview.status);

    const name = session.cluster === session.id ? title : session.cluster;
    const conditions = conditionsOf(overview.status);
    const remark = hasProblems(conditions) ? warningBadge(conditions) : 'No problems found.';
    patch(header, pageHeader(name, ['Cluster ID ', h('code', null, session.id)]));
    patch(health, healthBanner(overview.status, remark));
    patch(content, sections(last, conditions, renewingOf(overview.status.members), session));
  }

  // stale keeps the last values, but no verdict.
  function stale() {
    session.showHealth();
    patch(health, healthBanner({headline: 'Unknown: cannot get the status of the cluster'}));
    if (!last) return;

    const members = last.status.members?.map(member => ({...member, state: 'unknown'}));
    patch(content, sections({...last, status: {...last.status, members}}, [], [], session));
  }

  const page = refresh({signal: closed.signal, interval, load, draw, stale});
  show(main, header, page.status, health, content);
  return () => closed.abort();
}

function sections(overview, conditions, renewing, session) {
  const {status, history, findings = []} = overview;
  const notes = [
    ...session.members.flatMap(m => (m.raft?.troubles ?? []).map(trouble => m.name + ': ' + trouble)),
    ...findings.filter(f => f.state === 'ok' && f.note).flatMap(f => f.note.split('\n').map(line => f.group + ': ' + line)),
  ];
  const newestPoint = history?.points?.at(-1)?.time ?? ''; // the charts follow the pointer, so only a new point replaces them

  return [
    h('ul', {class: 'conditions', 'aria-label': 'Conditions'}, conditions.map(c => conditionRow(c, session))),
    summaryTiles(status, renewing),
    h('section', {'aria-label': 'Members'}, sectionHeader('Members'), h('div', {class: 'member-cards'}, memberCards(overview, renewing))),
    history && h('section', {'aria-label': 'Load', 'data-keep': newestPoint}, loadCharts(history)),
    notes.length > 0 && checkDetails(notes),
  ];
}

function healthBanner({health, headline}, remark) {
  const kind = healthKind(health);
  return h('div', {class: 'health ' + kind}, statusIcon(kind),
    h('div', null, h('h2', null, headline), remark && h('p', null, remark)));
}

function summaryTiles({keys, revision, details = [], members = []}, renewing) {
  const allRenew = renewing.length > 0 && renewing.length === members.filter(m => m.certificate_expires).length;
  const count = (iconName, label, value) => tile(iconName, label,
    value === undefined ? h('dd', {class: 'muted'}, 'unknown') : h('dd', {class: 'large'}, number(value)));
  const detail = ({name, label, text, state}) => {
    const [first, ...remarks] = name === 'certificate' && allRenew && state === 'ok' ? ['renews automatically'] : text.split('; ');
    return tile({certificate: 'certificate', backup: 'archive', alarms: 'warning'}[name] ?? 'info', label,
      h('dd', {class: {warning: 'warn', unknown: 'warn'}[state]}, withCode(first), remarks.length > 0 && h('div', {class: 'hint'}, withCode(remarks.join('; ')))));
  };

  const repeatsBackup = d => d.name === 'backup-lag' && d.state === 'ok';
  return h('dl', {class: 'card tiles'}, count('key', 'Keys', keys), count('history', 'Revision', revision),
    details.filter(d => !hasRow(d) && !repeatsBackup(d)).map(detail));
}

function loadCharts({step_seconds: step, points = []}) {
  const times = points.map(p => Number(p.time));
  const series = (name, value) => ({name, values: points.map(value)});
  const milliseconds = seconds => seconds === undefined ? null : seconds * 1000;
  const rounded = value => number(value.toPrecision(3));
  const minutes = Math.round((times.at(-1) - times[0] + step) / 60);
  return [
    sectionHeader('Load', minutes > 1 && h('span', {class: 'hint'}, `Last ${minutes} minutes`)),
    h('div', {class: 'charts'},
      chart({title: 'Requests per second', times, step, format: rounded, series: [
        series('Reads', p => p.reads_per_second ?? 0),
        series('Writes', p => p.writes_per_second ?? 0),
      ]}),
      chart({title: 'Mean latency', times, step, format: value => rounded(value) + ' ms', series: [
        series('Reads', p => milliseconds(p.read_seconds)),
        series('Writes', p => milliseconds(p.write_seconds)),
      ]}),
      chart({title: 'Database size', times, step, format: bytes, series: [
        series('File', p => Number(p.db_size ?? 0)),
        series('In use', p => Number(p.db_size_in_use ?? 0)),
      ]})),
  ];
}

function checkDetails(notes) {
  return h('details', {class: 'checks'},
    h('summary', null, 'Check details'), h('ul', null, notes.map(note => h('li', null, withCode(note)))));
}
