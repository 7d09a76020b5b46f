package discovery

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

func TestOpenFile_rejectsOtherDatabases(t *testing.T) {
	path := filepath.Join(t.TempDir(), "snapshot.db")
	// Without a stored freelist, as in a snapshot, opening the file for writing already changes it.
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		_, own := tx.CreateBucket([]byte("conclave_discovery")) // a member's state may have it too
		_, other := tx.CreateBucket([]byte("key"))
		return errors.Join(own, other)
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}

	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := OpenFile(path); err == nil || !strings.Contains(err.Error(), "it is a snapshot") {
		t.Errorf("OpenFile: %v", err)
	}
	if after, err := os.ReadFile(path); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the file was changed (%v)", err)
	}
}
