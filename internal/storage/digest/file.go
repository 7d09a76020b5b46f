package digest

import (
	"errors"

	"go.etcd.io/bbolt"
)

// NewFile creates an empty checksummed file. A state machine that opens it keeps it checksummed at
// any feature level, which tests rely on.
func NewFile(path string) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: 1, NoFreelistSync: true})
	if err != nil {
		return err
	}
	return errors.Join(db.Update(Enable), db.Close())
}
