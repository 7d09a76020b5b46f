package fsm

import (
	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/kv"
)

// incomplete reports whether a file has lost values.
func incomplete(tx *bbolt.Tx) (bool, error) {
	lost, err := kv.LostIn(tx)
	return len(lost) > 0, err
}

// MakeBackup is MakeNative, except that it accepts lost values. The copy then keeps
// its checksums and placeholders, so that no program can mistake a lost value for an empty one.
func (b *Backup) MakeBackup(throttle func() error) error {
	form := formNative
	err := b.withTx(func(tx *bbolt.Tx) error {
		lacksValues, err := incomplete(tx)
		if lacksValues {
			form = formStored
		}
		return err
	})
	if err != nil {
		return err
	}
	return b.rewrite(form, form, throttle)
}

// Incomplete reports whether a copy of MakeBackup lacks values.
func Incomplete(path string) (lacksValues bool, err error) {
	err = viewSnapshot(path, func(tx *bbolt.Tx) (err error) {
		lacksValues, err = incomplete(tx)
		return err
	})
	return lacksValues, err
}

// RestoreLost applies kv.RestoreLost to the snapshot at path.
func RestoreLost(path string, copies map[string][]byte) error {
	return editSnapshot(path, func(tx *bbolt.Tx) error { return kv.RestoreLost(tx, copies) })
}
