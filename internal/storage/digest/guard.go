package digest

import (
	"sync"

	"go.etcd.io/bbolt"
)

// A Guard checks the pages that a write of one record touches, before bbolt reads them. With
// removes, the record may be deleted.
type Guard func(bucket, key []byte, removes bool) error

// guards has the Guard of each transaction that has one. Writers only know the transaction.
var guards sync.Map

// Protect makes all writes of this package to a transaction call g first, until release is called.
func Protect(tx *bbolt.Tx, g Guard) (release func()) {
	guards.Store(tx, g)
	return func() { guards.Delete(tx) }
}

func guard(tx *bbolt.Tx, bucket, key []byte, removes bool) error {
	if g, ok := guards.Load(tx); ok {
		return g.(Guard)(bucket, key, removes)
	}
	return nil
}
