package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Access is the part of a state that decides who may do what: its users, its roles and its certificate ledger.
type Access struct {
	users  *auth.View
	ledger *ledger.View
	// incarnation and record identify the state's cluster, and its ancestors.
	incarnation, record string
}

// ReadAccess returns the access in a snapshot, in a state file that is not in use, or in a result of ExtractAccess.
func ReadAccess(path string) (a *Access, err error) {
	err = viewSnapshot(path, func(tx *bbolt.Tx) error {
		if _, err := loadLevel(tx, NewestLevel); err != nil {
			return err
		}

		users, err := auth.Open(tx)
		if err != nil {
			return err
		}
		certificates, err := ledger.Open(tx)
		if err != nil {
			return err
		}

		a = &Access{users: users.View(), ledger: certificates.View(), incarnation: loadIncarnation(tx), record: loadBranch(tx).Record}
		return nil
	})
	return a, err
}

// ExtractAccess copies the access in a snapshot or state file to a new, small file, which has no keys and no login
// tokens. That file can stand for the later state in KeepRevocations and its variants.
func ExtractAccess(path, to string) error { return extractAccess(path, to, ledger.Buckets) }

// ExtractUsers is ExtractAccess without the ledger, so the file has no keys of CAs.
func ExtractUsers(path, to string) error {
	return extractAccess(path, to, func(*bbolt.Tx) [][]byte { return nil })
}

func extractAccess(path, to string, ledgerBuckets func(*bbolt.Tx) [][]byte) error {
	db, err := boltfile.Open(to, bbolt.Options{})
	if err != nil {
		return err
	}

	err = viewSnapshot(path, func(from *bbolt.Tx) error {
		names := slices.Concat(auth.AccessBuckets(), ledgerBuckets(from), [][]byte{bucketConclave})
		return boltfile.Update(db, func(tx *bbolt.Tx) error { return digest.Copy(tx, from, names) })
	})
	return errors.Join(err, db.Close())
}

// Succeeds returns an error unless a is earlier, or a later state of it. now is in seconds since 1970.
func (a *Access) Succeeds(earlier *Access, now int64) error {
	if err := a.checkLedger(earlier, now); err != nil {
		return err
	}
	return a.checkUsers(earlier)
}

// Replaces is Succeeds for the state of a cluster that is known to descend from that of earlier. It may have other CAs.
func (a *Access) Replaces(earlier *Access, now int64) error {
	if a.ledger.SharesCAs(earlier.ledger) {
		return a.Succeeds(earlier, now)
	}
	return a.checkUsers(earlier)
}

func (a *Access) checkUsers(earlier *Access) error {
	if err := a.users.Succeeds(earlier.users); err != nil {
		return fmt.Errorf("it is not newer than the snapshot: %w", err)
	}
	return nil
}

var errNotAdopted = errors.New("the snapshot has no built-in CA, and this is not the state of a cluster that adopted one")

// checkLedger recognizes a cluster by its CAs. A state without CAs may get only those that its own cluster adopted later.
func (a *Access) checkLedger(earlier *Access, now int64) error {
	trust := a.ledger.Trust()
	switch {
	case earlier.ledger.Trust() != nil:
		return a.ledger.Succeeds(earlier.ledger, now)
	case trust == nil:
		return nil
	case trust.Adoption() == nil:
		return errNotAdopted
	}

	id := earlier.incarnation                    // a snapshot of etcd has none
	isAncestor := strings.Contains(a.record, id) // after a restore or recovery, the branch record lists earlier incarnations
	if id != "" && id != a.incarnation && !isAncestor {
		return fmt.Errorf("it belongs to another cluster than the snapshot, whose incarnation is %s", id)
	}
	return nil
}

// SharesCAs reports whether both states began with the same built-in CAs.
func (a *Access) SharesCAs(other *Access) bool { return a.ledger.SharesCAs(other.ledger) }

// RemovedIn names what users may do in a, but not in fork any more. See auth.View.RemovedIn.
func (a *Access) RemovedIn(fork, base *Access) []string {
	return a.users.RemovedIn(fork.users, base.users)
}

// RevokedIn names the certificates and login rules that give access in a, but that fork has revoked.
func (a *Access) RevokedIn(fork *Access, now int64) []string {
	hasAccess := func(name string) bool { return !a.users.Enabled() || a.users.User(name) != nil }
	forkHasUser := func(name string) bool { return fork.users.User(name) != nil }
	return a.ledger.RevokedIn(fork.ledger, now, hasAccess, forkHasUser)
}

// hasUsersOf reports whether no user or role has changed between an earlier state and a.
func (a *Access) hasUsersOf(earlier *Access) bool {
	return a.users.Revision() == earlier.users.Revision() && a.users.Enabled() == earlier.users.Enabled()
}
