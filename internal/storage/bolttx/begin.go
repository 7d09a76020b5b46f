package bolttx

import (
	"reflect"
	"sync"

	"go.etcd.io/bbolt"
)

// Begin is db.Begin, except that a panic leaves db unlocked.
func Begin(db *bbolt.DB, writable bool) (*bbolt.Tx, error) {
	panicked := true
	defer func() {
		switch {
		case panicked && writable:
			field[sync.Mutex](db, "rwlock").Unlock()
		case panicked:
			field[sync.RWMutex](db, "mmaplock").RUnlock()
			field[sync.Mutex](db, "metalock").Unlock()
		}
	}()
	tx, err := db.Begin(writable)
	panicked = false
	return tx, err
}

// View is db.View, except that a panic leaves db unlocked.
func View(db *bbolt.DB, fn func(*bbolt.Tx) error) error {
	tx, err := Begin(db, false)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // it fails only if the transaction has ended
	return fn(tx)
}

// field returns an unexported field of db. It panics if bbolt has renamed the field or changed its type.
func field[T any](db *bbolt.DB, name string) *T {
	f := reflect.ValueOf(db).Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface().(*T)
}
