// The state of an issued certificate, and whether a member renews its own.
import {call} from './api.js';
import {now as clock} from './clock.js';
import {may} from './rights.js';

const now = () => clock() / 1000;
const lifetimeOf = (c, days) => Number(c.issued ?? 0) ? c.not_after - c.issued : days * 86400; // the oldest records lack issued

export const expired = c => Number(c.not_after) <= now();

// Deleting a user revokes the certificates from its logins. Its other certificates can still connect, but identify nobody.
export const revoked = c => Boolean(c.revoked || c.nameless && c.login_rule);
export const valid = c => !c.revoked && !c.nameless && !c.rejected && !expired(c);

// usable tells whether a join token can still be used.
export const usable = token => !token.used && !token.revoked && !expired(token);

// due tells whether a client's certificate needs attention. The members decide that if they can see its use. For
// a server's certificate, only the dates are known.
export function due(c) {
  if (c.use) return Boolean(c.needs_attention);
  return !c.login_rule && !Number(c.member) && valid(c) && c.not_after - now() < lifetimeOf(c, 90) * 0.3;
}

// overdue tells whether a member should have renewed a certificate. It starts to when a third of the lifetime is left.
export const overdue = c => c.not_after - now() < lifetimeOf(c, 30) / 4;

// memberID is an ID of the gateway as commands show it.
export const memberID = id => BigInt(id).toString(16);

// renewals returns a function that gets the members of a status, and returns those whose certificate renews
// automatically: the built-in CA has issued it, and it is not overdue. Only the inventory tells that apart from a
// certificate in a file, so it is read whenever an expiry changes, if the user may. loaded is called after that.
export function renewals(session, signal, loaded) {
  let asked = '', issued = [];
  const load = async () => {
    const {certificates = []} = await call('conclave/certificates/list', {}, {signal});
    issued = certificates.filter(c => Number(c.member));
    loaded();
  };

  return (members = []) => {
    const expiries = members.map(m => m.certificate_expires ?? '').join('');
    if (expiries !== asked && may(session, 'readAccess')) {
      asked = expiries;
      load().catch(() => {}); // as without the built-in CA, the expiry is shown
    }

    const presents = (m, c) => BigInt('0x' + m.id) === BigInt(c.member) && Date.parse(m.certificate_expires) === c.not_after * 1000;
    return members.filter(m => issued.some(c => presents(m, c) && valid(c) && !overdue(c)));
  };
}
