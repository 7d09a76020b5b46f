package fsm

import (
	"errors"
	"os"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// Inspected has the facts that Inspect reads from a state file.
type Inspected struct {
	// Index and Term are those of the last entry in the file.
	Index, Term uint64
	// Membership is the newest membership in the file, from the entry at MembershipIndex. It
	// is nil in a new file.
	MembershipIndex uint64
	Membership      *conclavepb.Configuration
	// Members has the same members with their names.
	Members *Members
	// Incarnation is View.Incarnation.
	Incarnation string
}

// Inspect reads the position in the log and the membership from a state file. It does not change
// the file, which must not be in use. Errors: fs.ErrNotExist, ErrInUse, ErrCorrupt,
// ErrNewerFormat.
func Inspect(path string) (found Inspected, err error) { return inspect(path, boltfile.CheckOptions{}) }

// Peek is Inspect without the check of the pages that hold keys, which are most of a large file.
func Peek(path string) (Inspected, error) {
	return inspect(path, boltfile.CheckOptions{Skip: string(kv.BucketKey)})
}

func inspect(path string, check boltfile.CheckOptions) (found Inspected, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return found, err
	}
	if info.Size() == 0 { // which bbolt cannot read without writing
		return Inspected{Members: &Members{}}, nil
	}

	if _, err := checkFile(path, check); err != nil {
		return found, err
	}
	db, err := boltfile.OpenReadOnly(path, found.load)
	if err == nil {
		err = db.Close()
	}
	if err == nil || errors.Is(err, ErrInUse) {
		return found, err
	}
	return found, loadError(path, err)
}

func (i *Inspected) load(tx *bbolt.Tx) error {
	i.Members = &Members{}
	if err := digest.Verify(tx); err != nil {
		return err
	}
	if !hasBuckets(tx) {
		return nil // created, and still empty
	}

	pos, err := loadPosition(tx)
	if err != nil {
		return err
	}
	i.Incarnation = loadIncarnation(tx)
	i.Index, i.Term = pos.Position()
	i.MembershipIndex, i.Membership = pos.Membership()
	i.Members, err = loadMembers(tx, pos.conf)
	return err
}
