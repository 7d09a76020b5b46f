// Keeps a part of the page current, or says that it is not, since when, and why.
import {onSilence} from './alive.js';
import {now} from './clock.js';
import {h, notice, patch, withCode} from './ui.js';

// All in milliseconds.
const slowAfter = 4000; // a load that takes this much longer than the previous one makes the page stale
const maxUsualDuration = 6000; // the most that the previous load counts for, because it may have hung
const abandonAfter = 30000; // a load that takes longer is started again
const retryInterval = 2000; // the longest pause after a failure
const resumeGrace = 300; // for the first load after the tab was hidden, when the page is already out of date

const waitingForResponse = 'Waiting for a response.';
const noResponse = 'The request got no response.';
const timeFormat = new Intl.DateTimeFormat('en', {dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23'});

// reasonOf explains a failed load. A failure of the network is a TypeError, whose text depends on the browser.
function reasonOf(error) {
  const isNetworkError = error.name === 'TypeError' && /fetch|network|load failed/i.test(error.message);
  return isNetworkError || error.name === 'TimeoutError' ? noResponse : error.message;
}

function staleNotice(loadedAt, reason) {
  if (!loadedAt && reason === waitingForResponse) return notice('warn', 'Still loading. ', reason);
  if (!loadedAt) return notice('bad', h('span', null, h('b', null, 'Cannot load this page.'), ' ', withCode(reason)));
  return notice('warn', h('span', null, h('b', null, `Not updated since ${timeFormat.format(loadedAt)}.`), ' ', withCode(reason)));
}

// refresh loads and draws at once, and again after each pause, until the signal, if any, aborts. It sends nothing while the tab is hidden.
//   load(signal)   resolves to the data. It passes the signal to its requests, and does not change the page.
//   draw(data)     shows the data, with patch. It is never called with data that a later load has overtaken.
//   stale(reason)  is optional. It is called when the page stops being current, to withdraw what must not be shown then.
//   interval       is the pause in milliseconds.
// It returns:
//   status  an element that says "Loading.", nothing, or why the page is not current. Then its later siblings are dimmed.
//   now()   loads at once, as after an action or a change of a filter. It resolves when the page shows the result or the failure.
export function refresh({signal = new AbortController().signal, load, draw, stale, interval = 3000}) {
  const status = h('div', {class: 'freshness'}, h('p', {class: 'empty', role: 'status'}, 'Loading.'));
  const waiting = [];
  let attempt = new AbortController();
  let loadedAt = 0;
  let lastDuration = 0; // over a slow connection, every load is slow
  let timer;

  function markStale(reason) {
    status.classList.add('stale');
    patch(status, staleNotice(loadedAt, reason));
    stale?.(reason);
  }

  function markCurrent() {
    loadedAt = now();
    status.classList.remove('stale');
    patch(status);
  }

  function markSlow() {
    if (!status.classList.contains('stale')) markStale(waitingForResponse); // an error says more
  }

  function release() {
    for (const resolve of waiting.splice(0)) resolve();
  }

  function cancel() {
    attempt.abort();
    clearTimeout(timer);
  }

  async function run(patience = lastDuration + slowAfter) {
    cancel();
    if (signal.aborted || document.hidden) {
      release();
      return;
    }

    attempt = new AbortController();
    const canceled = attempt.signal;
    const startedAt = performance.now();
    let pause = interval;
    timer = setTimeout(markSlow, patience);
    try {
      const data = await load(AbortSignal.any([canceled, AbortSignal.timeout(abandonAfter)]));
      if (canceled.aborted) return;
      lastDuration = Math.min(performance.now() - startedAt, maxUsualDuration);
      draw(data);
      markCurrent();
    } catch (error) {
      if (canceled.aborted) return;
      markStale(reasonOf(error));
      pause = Math.min(interval, retryInterval);
    }

    cancel(); // the other requests of a load that has failed
    timer = setTimeout(run, pause);
    release();
  }

  function resume() {
    const isOutOfDate = loadedAt > 0 && now() - loadedAt > interval + slowAfter;
    if (isOutOfDate) run(resumeGrace);
    else run();
  }

  document.addEventListener('visibilitychange', resume, {signal});
  onSilence(() => {
    markStale(noResponse);
    run();
  }, signal);
  signal.addEventListener('abort', () => {
    cancel();
    release();
  });
  queueMicrotask(run); // load and draw may use what this function returns

  return {
    status,
    now: () => new Promise(resolve => {
      waiting.push(resolve);
      run();
    }),
  };
}
