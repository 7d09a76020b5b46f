// The front page: the cluster's health, its members, and its recent load.
import {learn, onSilence} from './alive.js';
import {call} from './api.js';
import {chart} from './chart.js';
import {conditionRow, conditionsOf, hasProblems, hasRow, warningBadge} from './conditions.js';
import {memberCards} from './members.js';
import {renewals} from './renewal.js';
import {bytes, h, healthKind, number, pageHeader, sectionHeader, show, statusIcon, tile, withCode} from './ui.js';

export const id = 'cluster', title = 'Cluster';

const pollInterval = 900, historyInterval = 5000, timeout = 4000; // milliseconds

export function open(main, params, session) {
  const header = h('div', null, pageHeader(title, 'Loading.'));
  const health = h('div', {role: 'status'}), summary = h('div'), checks = h('div'), load = h('section', {'aria-label': 'Load'});
  const members = h('div', {class: 'member-cards'});
  const rows = h('ul', {class: 'conditions', 'aria-label': 'Conditions'});
  const content = h('div', {hidden: true}, rows, summary, h('section', {'aria-label': 'Members'}, sectionHeader('Members'), members), load, checks);
  show(main, header, health, content);

  const closed = new AbortController();
  let timer, historyTime = -Infinity, lastPoint, last;

  const renewingOf = renewals(session, closed.signal, () => { if (!content.matches('.outdated')) renderMembers(last); });
  const renderMembers = overview => {
    const renewing = renewingOf(overview.status.members);
    update(summary, [summaryTiles(overview.status, renewing)]);
    update(members, memberCards(overview, renewing));
  };

  const render = overview => {
    const {status, history, findings = []} = overview;
    const name = session.cluster === session.id ? title : session.cluster;
    update(header, [pageHeader(name, ['Cluster ID ', h('code', null, session.id)])]);
    const conditions = conditionsOf(status);
    const remark = hasProblems(conditions) ? warningBadge(conditions) : 'No problems found.';
    update(health, [healthBanner(status, remark)]);
    update(rows, conditions.map(c => conditionRow(c, session)));
    renderMembers(overview);
    last = overview;
    if (history) {
      historyTime = performance.now();
      const newest = history.points?.at(-1)?.time ?? '';
      if (newest !== lastPoint) show(load, loadCharts(history));
      lastPoint = newest;
    }
    const notes = [
      ...session.members.flatMap(m => (m.raft?.troubles ?? []).map(trouble => m.name + ': ' + trouble)),
      ...findings.filter(f => f.state === 'ok' && f.note).flatMap(f => f.note.split('\n').map(line => f.group + ': ' + line)),
    ];
    update(checks, notes.length > 0 ? [checkDetails(notes, checks.firstChild?.open)] : []);
    content.hidden = false;
    content.classList.remove('outdated');
  };

  // renderUnknown keeps the last values, but no verdict.
  const renderUnknown = (message = 'The request got no response. The values below may be out of date.') => {
    update(health, [healthBanner({headline: 'Unknown: cannot get the status of the cluster'}, withCode(message))]);
    update(rows, []);
    if (last) update(members, memberCards({...last, status: {members: last.status.members?.map(m => ({...m, state: 'unknown'}))}}, []));
    session.showHealth();
    content.classList.add('outdated');
  };
  onSilence(renderUnknown, closed.signal);

  const poll = async () => {
    try {
      if (!document.hidden) {
        const request = performance.now() - historyTime > historyInterval ? {history: true} : {};
        const overview = await call('conclave/overview/show', request, {signal: AbortSignal.any([closed.signal, AbortSignal.timeout(timeout)])});
        if (closed.signal.aborted) return;
        learn(session, overview);
        session.showHealth(overview.status);
        render(overview);
      }
    } catch (error) {
      if (closed.signal.aborted) return;
      const unreachable = error.name === 'TimeoutError' || error.name === 'TypeError';
      renderUnknown(unreachable ? undefined : error.message);
    }
    timer = setTimeout(poll, pollInterval);
  };
  poll();
  return () => { closed.abort(); clearTimeout(timer); };
}

// update replaces only the nodes that differ, so that a text selection survives the next poll.
function update(parent, children) {
  children.forEach((child, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(child);
    else if (old.isEqualNode(child)) return;
    else if (old.matches?.('.command')) old.replaceWith(child); // its button copies the old text
    else if (old.hasChildNodes() && old.cloneNode().isEqualNode(child.cloneNode())) update(old, [...child.childNodes]);
    else old.replaceWith(child);
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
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

function checkDetails(notes, expanded) {
  return h('details', {class: 'checks', open: expanded},
    h('summary', null, 'Check details'), h('ul', null, notes.map(note => h('li', null, withCode(note)))));
}
