package fsm

import (
	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// ReadLedger returns the certificate ledger of a snapshot or of a state file that is not in use.
func ReadLedger(path string) (view *ledger.View, err error) {
	err = viewSnapshot(path, func(tx *bbolt.Tx) error {
		l, err := ledger.Open(tx)
		if err == nil {
			view = l.View()
		}
		return err
	})
	return view, err
}

// ReplaceLedger gives the snapshot at path the ledger of a newer one, and removes the access that users have
// lost there. Call it before Import. now is in seconds since 1970. See Access.Succeeds and KeepRevocations.
func ReplaceLedger(path, newer string, now int64) error {
	later, err := ReadAccess(newer)
	if err != nil {
		return err
	}
	old, err := ReadAccess(path)
	if err != nil {
		return err
	}

	if old.ledger.Trust() == nil && later.ledger.Trust() == nil { // nothing shows that both are of one cluster
		return errNotAdopted
	}
	if err := later.Succeeds(old, now); err != nil {
		return err
	}

	_, err = KeepRevocations(path, newer)
	return err
}

// keepHostKeys calls ledger.KeepHostKeys if the ledger's cluster had the feature level for that. level is the
// snapshot's. A ledger with an adoption may be from a later state, and always had the level.
func keepHostKeys(tx *bbolt.Tx, level uint32) error {
	if rulesAt(level).noHostKeys {
		l, err := ledger.Open(tx)
		if err != nil || l.View().Trust().Adoption() == nil {
			return err
		}
	}
	return ledger.KeepHostKeys(tx)
}

// AddRevoked revokes certificates in the snapshot at path, before Import.
func AddRevoked(path string, list []*conclavepb.Revoked) error {
	return editLedger(path, func(tx *bbolt.Tx) error { return ledger.AddRevoked(tx, list) })
}

// editLedger is editSnapshot for an edit whose error does not mean that the file is damaged.
func editLedger(path string, edit func(*bbolt.Tx) error) error {
	var editErr error
	err := editSnapshot(path, func(tx *bbolt.Tx) error {
		editErr = edit(tx)
		return editErr
	})
	if editErr != nil {
		return editErr
	}
	return err
}

// removeOrphanedRules removes the login rules whose users do not exist, because the ledger is from a later
// state than the users. Such a rule would admit its callers as any later user with that name.
func removeOrphanedRules(tx *bbolt.Tx) error {
	users, err := auth.Open(tx)
	if err == nil {
		err = ledger.RemoveLoginRules(tx, func(r *conclavepb.LoginRule) bool { return users.View().User(r.GetUser()) == nil })
	}
	return err
}
