package ledger

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// bucketPrefix begins the name of every bucket of the ledger.
const bucketPrefix = "conclave_pki_"

// Replace replaces the ledger in a state file that is being restored with a later one of the same
// cluster. So revocations, evictions and rotations after the backup stay in effect. It refuses a
// ledger that lacks anything of the replaced one, except records that expired before now.
func Replace(tx, newer *bbolt.Tx, now int64) error {
	old, err := Open(tx)
	if err != nil {
		return err
	}
	next, err := Open(newer)
	if err != nil {
		return err
	}
	if err := next.View().Succeeds(old.View(), now); err != nil {
		return err
	}

	for _, name := range Buckets(tx) {
		if err := digest.Drop(tx, name); err != nil {
			return err
		}
	}

	return digest.Copy(tx, newer, Buckets(newer))
}

// Buckets returns the names of the ledger's buckets in a state file.
func Buckets(tx *bbolt.Tx) (names [][]byte) {
	c := tx.Cursor()
	for name, _ := c.Seek([]byte(bucketPrefix)); bytes.HasPrefix(name, []byte(bucketPrefix)); name, _ = c.Next() {
		names = append(names, bytes.Clone(name))
	}
	return names
}

// SharesCAs reports whether both ledgers began with the same CAs.
func (v *View) SharesCAs(other *View) bool {
	own, others := v.Generations(), other.Generations()
	return len(own) > 0 && len(others) > 0 && bytes.Equal(own[0].GetPeerCa(), others[0].GetPeerCa())
}

// Succeeds returns an error unless v is old, or a later state of it.
func (v *View) Succeeds(old *View, now int64) error {
	oldCAs, newCAs := old.Generations(), v.Generations()
	if len(newCAs) == 0 {
		return errors.New("it has no CAs")
	}
	for i := range min(len(oldCAs), len(newCAs)) {
		if !bytes.Equal(oldCAs[i].GetPeerCa(), newCAs[i].GetPeerCa()) {
			return errors.New("its CAs are not those of the snapshot: it belongs to another cluster")
		}
	}

	staleError := func(missing string, args ...any) error {
		return fmt.Errorf("it is not newer than the snapshot: it lacks "+missing, args...)
	}
	if len(newCAs) < len(oldCAs) || v.trust.GetVault().GetNumber() < old.trust.GetVault().GetNumber() {
		return staleError("a change of the CAs or their keys")
	}

	// Every unexpired certificate must still be recorded, except those issued by a login.
	for _, i := range old.Issued() {
		if i.GetNotAfter() > now && i.GetLogin() == nil && v.Record(i.GetSerial()) == nil {
			return staleError("certificate %x", i.GetSerial())
		}
	}

	// No revocation of an unexpired certificate may be lost or weakened. A higher Status is stricter.
	for _, r := range old.revoked {
		replacedLogin := old.Record(r.GetSerial()).GetLogin() != nil && v.Record(r.GetSerial()) == nil
		if r.GetNotAfter() > now && !replacedLogin && v.Status(r.GetSerial(), "") < old.Status(r.GetSerial(), "") {
			return staleError("the revocation of certificate %x", r.GetSerial())
		}
	}

	// Revocations by name must be at least as recent. Names that start with separator are not users.
	for user, n := range old.inventoryOnly {
		if v.inventoryOnly[user].GetNumber() < n.GetNumber() {
			if subject, notUser := strings.CutPrefix(user, separator); notUser {
				return staleError("the revocation of %s", subject)
			}
			return staleError("the revocation of user %q", user)
		}
	}
	return nil
}

// ChangesSince describes what v changes if it replaces old in a restore.
func (v *View) ChangesSince(old *View) (changes []string) {
	note := func(format string, args ...any) { changes = append(changes, fmt.Sprintf(format, args...)) }

	revoked := 0
	for _, r := range v.Revoked() {
		if v.Status(r.GetSerial(), "") != old.Status(r.GetSerial(), "") {
			revoked++
		}
	}
	if revoked > 0 {
		note("certificates that stay revoked: %d", revoked)
	}

	for _, r := range old.LoginRules() {
		if v.LoginRule(r.GetName()) == nil {
			note("login rule %q stays removed", r.GetName())
		}
	}
	for _, r := range v.LoginRules() {
		if !proto.Equal(r, old.LoginRule(r.GetName())) {
			note("login rule %q is the newer one", r.GetName())
		}
	}

	if len(v.Generations()) > len(old.Generations()) || !v.SharesCAs(old) {
		note("the CAs are the newer ones")
	}
	if v.trust.GetVault().GetNumber() > old.trust.GetVault().GetNumber() {
		note("the cluster secret, the host keys and the recovery keys are the newer ones")
	}
	return changes
}

// RevokedIn names what v accepts, although fork, a ledger of another branch of the cluster, has revoked it. hasAccess
// reports whether a user has access in v's state, and forkHasUser whether it exists in that of fork.
func (v *View) RevokedIn(fork *View, now int64, hasAccess, forkHasUser func(name string) bool) (revoked []string) {
	if !v.SharesCAs(fork) {
		return nil
	}
	note := func(format string, args ...any) { revoked = append(revoked, fmt.Sprintf(format, args...)) }
	revokedByName := func(name string) bool {
		return fork.inventoryOnly[name].GetNumber() > v.inventoryOnly[name].GetNumber()
	}

	own, others := v.Generations(), fork.Generations()
	for n := range min(len(own), len(others)) {
		sameCA := bytes.Equal(own[n].GetPeerCa(), others[n].GetPeerCa())
		if sameCA && others[n].GetDistrusted() != 0 && own[n].GetDistrusted() == 0 {
			return []string{"all certificates from before an eviction"}
		}
	}

	for _, user := range slices.Sorted(maps.Keys(fork.inventoryOnly)) {
		if !strings.Contains(user, separator) && hasAccess(user) && revokedByName(user) {
			note("the certificates of user %q", user)
		}
	}

	// A restore itself removes the rules of users that it lacks.
	for _, r := range v.LoginRules() {
		if forkHasUser(r.GetUser()) && revokedByName(ruleKey(r.GetName())) {
			note("login rule %q", r.GetName())
		}
	}

	for _, serial := range slices.Sorted(maps.Keys(fork.revoked)) {
		r := fork.revoked[serial]
		known := v.Record(r.GetSerial())
		i := cmp.Or(known, fork.Record(r.GetSerial()))
		user := i.GetSubject()

		switch {
		case r.GetNotAfter() <= now, v.Status(r.GetSerial(), user) != Valid, v.distrusts(known):
		case i.GetLogin() != nil && fork.LoginRule(i.GetLogin().GetRule()) == nil: // its rule counts instead
		case i == nil, known.GetMember() != 0:
			note("certificate %x", r.GetSerial())
		case namesUser(i, user) && hasAccess(user) && !revokedByName(user):
			note("certificate %x of user %q", r.GetSerial(), user)
		}
	}
	return revoked
}

// AddRevoked revokes certificates in a state file that is being restored. It never weakens a revocation.
// It also removes the login rules, because a list of certificates cannot say which rules were removed.
func AddRevoked(tx *bbolt.Tx, list []*pb.Revoked) error {
	l, err := Open(tx)
	if err != nil {
		return err
	}

	for _, r := range list {
		// A revocation has no CA generation, so pass generation 1 of 1, which is always valid.
		if err := checkCertificate(r.GetSerial(), r.GetNotAfter(), 1, 1); err != nil {
			return err
		}
		l.markRevoked(r.GetSerial(), r.GetNotAfter(), r.GetAt(), r.GetNameless())
	}

	_, changes := l.Freeze()
	if err := changes.Write(tx); err != nil {
		return err
	}
	return RemoveLoginRules(tx, func(*pb.LoginRule) bool { return true })
}

// RemoveLoginRules removes the selected rules from a state file that is being restored, and revokes their
// certificates.
func RemoveLoginRules(tx *bbolt.Tx, selected func(*pb.LoginRule) bool) error {
	l, err := Open(tx)
	if err != nil {
		return err
	}

	l.rules = restoreRules
	for _, r := range l.Current().LoginRules() {
		if selected(r) {
			l.putRule(r.GetName(), nil)
			l.revokeLogins(r.GetName(), 0)
		}
	}

	_, changes := l.Freeze()
	return changes.Write(tx)
}
