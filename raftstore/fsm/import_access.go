package fsm

import (
	"math"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// KeepRevocations gives the snapshot at path the certificate ledger of a later state of the same
// cluster, and removes the access that users have lost there; see auth.Store.Restrict. It returns a
// description of each change. Call it before Import.
func KeepRevocations(path, later string) (changes []string, err error) {
	return keepRevocations(path, later, keeping{})
}

// KeepSuccessorRevocations is KeepRevocations for the state of a cluster that has replaced the
// snapshot's, and may have other CAs. forked says that this cluster came from an earlier state than the
// snapshot. The caller has then applied the newest state of the snapshot's own cluster first.
func KeepSuccessorRevocations(path, later string, forked bool) (changes []string, err error) {
	return keepRevocations(path, later, keeping{successor: true, forked: forked})
}

// KeepLaterRevocations is KeepSuccessorRevocations for a state that succeeds known, which is the newest access that the
// snapshot already reflects.
func KeepLaterRevocations(path, later string, known *Access, forked bool) (changes []string, err error) {
	access, err := ReadAccess(later)
	if err != nil {
		return nil, err
	}
	return keepRevocations(path, later, keeping{successor: true, forked: forked, sameUsers: access.hasUsersOf(known)})
}

// keeping has the options of keepRevocations.
type keeping struct {
	successor, forked bool
	// sameUsers leaves the users alone. Restricting them would raise their revision, which auth.View.AddsNothingTo
	// takes for a change.
	sameUsers bool
}

func keepRevocations(path, laterPath string, o keeping) (changes []string, err error) {
	err = viewSnapshot(laterPath, func(laterTx *bbolt.Tx) error {
		return editLedger(path, func(tx *bbolt.Tx) error {
			if !o.sameUsers {
				if changes, err = restrictUsers(tx, laterTx, o.forked); err != nil {
					return err
				}
			}

			ledgerChanges, err := replaceLedger(tx, laterTx, o.successor)
			changes = append(changes, ledgerChanges...)
			return err
		})
	})
	return changes, err
}

func restrictUsers(tx, laterTx *bbolt.Tx, forked bool) (changes []string, err error) {
	users, err := auth.Open(tx)
	if err != nil {
		return nil, err
	}
	later, err := auth.Open(laterTx)
	if err != nil {
		return nil, err
	}

	if forked && later.View().AddsNothingTo(users.View()) {
		return nil, nil
	}
	if changes = users.Restrict(later.View()); forked && len(changes) > 0 {
		changes = append(changes, "users or roles were changed after an earlier restore, so all access that the newest cluster lacks counts as removed")
	}
	_, records := users.Freeze()
	return changes, records.Write(tx, records)
}

// replaceLedger returns a description of each change.
func replaceLedger(tx, laterTx *bbolt.Tx, successor bool) (changes []string, err error) {
	old, err := ledger.Open(tx)
	if err != nil {
		return nil, err
	}
	later, err := ledger.Open(laterTx)
	if err != nil || later.View().Trust() == nil {
		return nil, err
	}
	changes = later.View().ChangesSince(old.View())

	if successor {
		if _, err := ledger.Forget(tx); err != nil {
			return nil, err
		}
	}
	return changes, ledger.Replace(tx, laterTx, math.MaxInt64) // whatever the later one lacks has expired
}
