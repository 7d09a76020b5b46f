package fsm

import (
	"fmt"
	"math"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// KeepRevocations gives the snapshot at path the certificate ledger of a later state of the same
// cluster, and removes the access that users have lost there; see auth.Store.Restrict. It returns a
// description of each change. Call it before Import.
func KeepRevocations(path, later string) (changes []string, err error) {
	return keepRevocations(path, later, false, false)
}

// KeepSuccessorRevocations is KeepRevocations for the state of a cluster that has replaced the
// snapshot's, and may have other CAs. forked says that this cluster came from an earlier state than the
// snapshot. The caller has then applied the newest state of the snapshot's own cluster first.
func KeepSuccessorRevocations(path, later string, forked bool) (changes []string, err error) {
	return keepRevocations(path, later, true, forked)
}

func keepRevocations(path, laterPath string, successor, forked bool) (changes []string, err error) {
	err = viewSnapshot(laterPath, func(laterTx *bbolt.Tx) error {
		return editLedger(path, func(tx *bbolt.Tx) error {
			if changes, err = restrictUsers(tx, laterTx, forked); err != nil {
				return err
			}
			revoked, err := replaceLedger(tx, laterTx, successor)
			if revoked > 0 {
				changes = append(changes, fmt.Sprintf("certificates that stay revoked: %d", revoked))
			}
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

// replaceLedger returns how many revocations it has added.
func replaceLedger(tx, laterTx *bbolt.Tx, successor bool) (added int, err error) {
	old, err := ledger.Open(tx)
	if err != nil {
		return 0, err
	}
	later, err := ledger.Open(laterTx)
	if err != nil || later.View().Trust() == nil {
		return 0, err
	}

	for _, r := range later.View().Revoked() {
		if later.View().Status(r.GetSerial(), "") != old.View().Status(r.GetSerial(), "") {
			added++
		}
	}

	if successor {
		if _, err := ledger.Forget(tx); err != nil {
			return 0, err
		}
	}
	return added, ledger.Replace(tx, laterTx, math.MaxInt64) // whatever the later one lacks has expired
}
