// A search of the audit logs, one request at a time. A search is a value, which each step replaces.
import {call} from './api.js';
import {now} from './clock.js';

const pageSize = 100;
const maxRequests = 25; // that a search sends before the user has to continue it
const clockMargin = 5; // seconds by which the clocks of the members may differ

export const idOf = match => match.member + ' ' + match.record;

// newSearch returns a search that has read nothing. found and requests count since the user last asked for records.
export const newSearch = filters => ({filters, matches: [], found: 0, requests: 0});

// isRunning reports whether a search has more to read without being asked.
export function isRunning({startedAt, next, found, requests}) {
  return !startedAt || (Boolean(next) && found < pageSize && requests < maxRequests);
}

const silentMembers = ({gaps = []}) => gaps.filter(gap => gap.reason === 'unreachable').map(gap => gap.member_id).sort().join();

// userHint points out a name that may be misspelled.
async function userHint(name, signal) {
  try {
    const {users = []} = await call('auth/user/list', {}, {signal});
    return users.includes(name) ? '' : `User "${name}" does not exist. Unless it was deleted, check the name.`;
  } catch (error) {
    return `Cannot check whether user "${name}" exists: ${error.message}`;
  }
}

async function readOlder(search, signal) {
  const {filters, startedAt = Math.floor(now() / 1000)} = search;
  const request = {...filters, limit: pageSize, cursor: search.next};
  const {matches = [], next, gaps, searched} = await call('conclave/audit/search', request, {signal});

  const result = {
    ...search,
    startedAt,
    next,
    gaps,
    searched,
    matches: [...search.matches, ...matches],
    found: search.found + matches.length,
    requests: search.requests + 1,
  };
  const foundNothingByUser = filters.user && result.matches.length === 0 && !isRunning(result);
  return {...result, userHint: foundNothingByUser && await userHint(filters.user, signal)};
}

// checkForNewer reads only what was logged since the last check. It starts over if nothing is shown that could get lost,
// or if the result no longer tells which members it lacks.
async function checkForNewer(search, signal) {
  const checkedAt = Math.floor(now() / 1000);
  const since = Math.max((search.checkedAt ?? search.startedAt) - clockMargin, Number(search.filters.since ?? 0));
  const recent = await call('conclave/audit/search', {...search.filters, since: String(since), limit: 1}, {signal});

  const [newest] = recent.matches ?? [];
  const isNew = Boolean(newest) && !search.matches.some(match => idOf(match) === idOf(newest));
  const startsOver = (isNew && search.matches.length === 0) || silentMembers(recent) !== silentMembers(search);
  if (startsOver) return readOlder(newSearch(search.filters), signal);
  return {...search, checkedAt, hasNewer: search.hasNewer || isNew};
}

// advance resolves to a search after its next step. When it has read enough, the steps set hasNewer if more records match by now.
export const advance = (search, signal) => isRunning(search) ? readOlder(search, signal) : checkForNewer(search, signal);
