// The steps of a change of access. Each is a request of its own, so a change can fail when a part of it is made.
import {call} from './api.js';

// The path of the request for each kind of change that access/preview knows.
const paths = {
  user_add: 'auth/user/add',
  user_delete: 'auth/user/delete',
  user_change_password: 'auth/user/changepw',
  user_grant_role: 'auth/user/grant',
  user_revoke_role: 'auth/user/revoke',
  role_add: 'auth/role/add',
  role_delete: 'auth/role/delete',
  role_grant_permission: 'auth/role/grant',
  role_revoke_permission: 'auth/role/revoke',
  grant_right: 'conclave/access/grant-right',
  revoke_right: 'conclave/access/revoke-right',
  revoke: 'conclave/certificates/revoke',
  revoke_join_token: 'conclave/join-tokens/revoke',
};

const timeout = 30000; // milliseconds

// step returns {text, change, send}. text completes "Cannot ...", and change is for the preview, which does not get the secrets.
export function step(text, kind, request, secrets = {}) {
  return {
    text,
    change: {[kind]: request},
    send: () => call(paths[kind], {...request, ...secrets}, {signal: AbortSignal.timeout(timeout)}),
  };
}

// After these gRPC codes, or without any, a request may have taken effect: canceled, unknown, deadline exceeded, unavailable.
const uncertainCodes = [1, 2, 4, 14];

const isUncertain = error => !error.status || !error.code || uncertainCodes.includes(error.code);
const listOf = steps => steps.map(s => s.text).join('; ');

// failureOf says how far a change has come when one of its steps has failed.
function failureOf(steps, index, error) {
  const done = steps.slice(0, index);
  const remaining = steps.slice(index + 1);
  const reason = error.message.replace(/\.$/, '');

  const sentences = [
    done.length > 0 && `Only a part of the change was made. Done: ${listOf(done)}.`,
    isUncertain(error) ? `The request to ${steps[index].text} failed, but may have taken effect: ${reason}.` :
      `Cannot ${steps[index].text}: ${reason}.`,
    remaining.length > 0 && `Not done: ${listOf(remaining)}.`,
  ];
  return new Error(sentences.filter(Boolean).join(' '), {cause: error});
}

// takeSteps sends steps in order, and resolves to the response of the last. It stops at the first one that fails.
export async function takeSteps(steps) {
  let response;
  for (const [index, {send}] of steps.entries()) {
    try {
      response = await send();
    } catch (error) {
      throw failureOf(steps, index, error);
    }
  }
  return response;
}
