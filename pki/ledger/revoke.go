package ledger

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Status is the revocation status of a certificate that has not expired.
type Status int

// The statuses of a certificate.
const (
	// Valid: the certificate is valid as issued.
	Valid Status = iota
	// UserDeleted: its user was deleted since. It is accepted in TLS handshakes, but authenticates no user.
	UserDeleted
	// Revoked: it is rejected in TLS handshakes.
	Revoked
)

// Status returns the status of the certificate with this serial number. user is the user that the
// certificate names, "" for none.
func (v *View) Status(serial []byte, user string) Status {
	if v == nil {
		return Valid
	}

	// A certificate is rejected by its serial number or, if it is not in the inventory, by its user. Once
	// entries of revoked users may have been dropped, that applies to every user.
	var nameless bool
	if r, ok := v.revoked[string(serial)]; ok {
		nameless = r.GetNameless()
	} else if n, ok := v.inventoryOnly[user]; ok && v.Record(serial) == nil {
		nameless = n.GetNameless()
	} else if user == "" || !v.forgetsUsers() || v.Record(serial) != nil {
		return Valid
	}

	if nameless {
		return UserDeleted
	}
	return Revoked
}

// Revoked returns the revoked certificates by serial number.
func (v *View) Revoked() map[string]*pb.Revoked {
	return v.orEmpty().revoked
}

// Revocations summarizes the view for a reader without the inventory. The certificates of users, which is
// sorted, are rejected, and so are those of a distrusted CA. serials has the exceptions, other than valid logins:
// whether a certificate with that hexadecimal serial number is valid, whatever its user and CA.
func (v *View) Revocations() (users []string, serials map[string]bool) {
	v = v.orEmpty()
	serials = map[string]bool{}
	for _, i := range v.issued.all() {
		if v.isException(i) {
			serials[hex.EncodeToString(i.GetSerial())] = true
		}
	}
	for _, r := range v.revoked {
		serials[hex.EncodeToString(r.GetSerial())] = false
	}
	return slices.Sorted(maps.Keys(v.inventoryOnly)), serials
}

// isException reports whether Revocations lists a record even if it is not revoked. i may be nil.
func (v *View) isException(i *pb.Issued) bool {
	if i == nil || i.GetLogin() != nil {
		return false
	}
	return v.inventoryOnly[i.GetSubject()] != nil || v.distrusts(i)
}

// SameRevocations reports whether Revocations is known to have the same results for both views. It takes
// constant time.
func (v *View) SameRevocations(other *View) bool {
	return v.orEmpty().revocations == other.orEmpty().revocations
}

// changesRevocations reports whether this batch may change the results of Revocations.
func (l *Ledger) changesRevocations() bool {
	c := l.changes
	if len(c.revoked) > 0 || len(c.inventoryOnly) > 0 || len(c.generations) > 0 {
		return true
	}
	for serial, i := range c.issued {
		if l.draft.isException(i) != l.view.isException(l.view.Record([]byte(serial))) {
			return true
		}
	}
	return false
}

// revoke revokes one certificate, or all of a user or a member.
func (l *Ledger) revoke(r *pb.Revoke, now int64) (bool, error) {
	if err := l.checkRevoke(r, now); err != nil {
		return false, err
	}

	changed := l.dropExpired(now)
	if c := r.GetCertificate(); c != nil {
		return l.markRevoked(c.GetSerial(), c.GetNotAfter(), now, false) || changed, nil
	}

	user := l.subjectOf(r.GetUser())
	for serial, i := range l.Current().issued.all() {
		belongsToMember := i.GetMember() == r.GetMember() && i.GetMember() != 0
		if belongsToMember || l.logsInAs(i, user) {
			changed = l.markRevoked([]byte(serial), i.GetNotAfter(), now, false) || changed
		}
	}

	if user != "" {
		changed = l.requireInventory(user, false) || changed
		changed = l.revokeTokens(l.matchTokenUser(user), now) || changed
	} else if !l.rules.revokeMembersByRecord {
		changed = l.requireInventory(memberKey(r.GetMember()), false) || changed
	}
	return changed, nil
}

// DeleteUser marks the certificates of a deleted user as UserDeleted, so that they do not authenticate a
// later user of the same name, and removes the user's login rules.
func (l *Ledger) DeleteUser(user string) (changed bool) {
	for _, r := range l.Current().LoginRules() {
		if r.GetUser() == user {
			l.putRule(r.GetName(), nil)
			changed = true
		}
	}

	if len(l.Current().trust.GetGenerations()) == 0 {
		return changed
	}

	subject := l.subjectOf(user)
	for serial, i := range l.Current().issued.all() {
		if l.logsInAs(i, subject) {
			changed = l.markRevoked([]byte(serial), i.GetNotAfter(), 0, true) || changed
		}
	}
	changed = l.revokeTokens(l.matchTokenUser(subject), 0) || changed
	return l.requireInventory(subject, true) || changed
}

// subjectOf returns the subject of a user's certificates. With --client-cert-user uri, the certificates of
// alice log in as conclave://DOMAIN/user/alice. Certificates from logins have the whole name as their subject.
func (l *Ledger) subjectOf(user string) string {
	if !strings.Contains(user, ":") { // a revocation calls this for each record, and parsing is slow
		return user
	}
	inTrustDomain := func(u *url.URL) bool {
		return slices.ContainsFunc(l.Current().trust.GetGenerations(), func(g *pb.Generation) bool { return g.GetTrustDomain() == u.Host })
	}
	if u, err := url.Parse(user); err == nil && u.Scheme == "conclave" && !l.rules.literalUserNames && inTrustDomain(u) {
		if subject, ok := strings.CutPrefix(u.Path, "/user/"); ok && subject != "" {
			return subject
		}
	}
	return user
}

// logsInAs is namesUser for both spellings of a subject.
func (l *Ledger) logsInAs(i *pb.Issued, subject string) bool {
	return namesUser(i, i.GetSubject()) && l.subjectOf(i.GetSubject()) == subject
}

// namesUser reports whether a certificate names the user. No user is called "".
func namesUser(i *pb.Issued, user string) bool {
	return user != "" && i.GetProfile() == "client" && i.GetSubject() == user
}

// markRevoked marks a certificate as Revoked or, with nameless, as UserDeleted. A revoked one stays
// revoked.
func (l *Ledger) markRevoked(serial []byte, notAfter, at int64, nameless bool) bool {
	old, exists := l.Current().revoked[string(serial)]
	stricter := old.GetNameless() && !nameless
	if exists && !stricter {
		return false
	}
	d := l.openDraft()
	copyOnce(&d.revoked, &l.owned.revoked)
	r := &pb.Revoked{Serial: serial, NotAfter: notAfter, At: at, Nameless: nameless}
	d.revoked[string(serial)] = r
	d.earliestExpiry = min(d.earliestExpiry, notAfter)
	l.changes.revoked[string(serial)] = r
	return true
}

// requireInventory makes a user's certificates invalid unless they are in the inventory. Others may
// exist: with the cluster secret one can issue certificates that the cluster never hears of.
// It starts a new revocation generation.
func (l *Ledger) requireInventory(user string, nameless bool) bool {
	old, exists := l.Current().inventoryOnly[user]
	stricter := old.GetNameless() && !nameless
	if exists && !stricter {
		if l.rules.oneGenerationPerUser {
			return false
		}
		nameless = old.GetNameless()
	}

	d := l.openDraft()
	copyOnce(&d.inventoryOnly, &l.owned.inventoryOnly)

	var oldest *pb.NotedOnly
	newest := uint64(0)
	for _, n := range d.inventoryOnly {
		newest = max(newest, n.GetNumber())
		if oldest == nil || n.GetNumber() < oldest.GetNumber() {
			oldest = n
		}
	}
	if len(d.inventoryOnly) >= maxInventoryOnly && (!exists || l.rules.replaceOldestUser) {
		delete(d.inventoryOnly, oldest.GetUser())
		l.changes.inventoryOnly[oldest.GetUser()] = nil
	}

	n := &pb.NotedOnly{User: user, Nameless: nameless, Number: newest + 1}
	d.inventoryOnly[user] = n
	l.changes.inventoryOnly[user] = n
	return true
}

// dropRevoked removes revoked certificates that expired more than grace before now, and returns
// the earliest expiry among those that did not. It removes only as many as
// exceed keptRevoked, the oldest first: now is the clock of one member, and if that is ahead, the
// others would accept the certificates again.
func (l *Ledger) dropRevoked(now int64) (earliest int64, dropped bool) {
	earliest = math.MaxInt64
	var expired []*pb.Revoked
	for _, r := range l.Current().revoked {
		if r.GetNotAfter() >= now-grace {
			earliest = min(earliest, r.GetNotAfter())
		} else {
			expired = append(expired, r)
		}
	}

	if !l.rules.dropExpiredRevocations {
		slices.SortFunc(expired, func(a, b *pb.Revoked) int {
			return cmp.Or(cmp.Compare(a.GetNotAfter(), b.GetNotAfter()), bytes.Compare(a.GetSerial(), b.GetSerial()))
		})
		expired = expired[:min(len(expired), max(len(l.Current().revoked)-keptRevoked, 0))]
	}

	for _, r := range expired {
		l.dropRevocation(string(r.GetSerial()))
	}
	return earliest, len(expired) > 0
}

func (l *Ledger) dropRevocation(serial string) {
	d := l.openDraft()
	copyOnce(&d.revoked, &l.owned.revoked)
	delete(d.revoked, serial)
	l.changes.revoked[serial] = nil
}

// hasSurplus reports whether dropRevoked has revocations to remove that it kept earlier.
func (l *Ledger) hasSurplus(now int64) bool {
	if l.rules.dropExpiredRevocations || len(l.Current().revoked) <= keptRevoked {
		return false
	}
	for _, r := range l.Current().revoked {
		if r.GetNotAfter() < now-grace {
			return true
		}
	}
	return false
}
