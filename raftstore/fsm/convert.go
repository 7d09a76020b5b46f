package fsm

import (
	"errors"
	"os"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// Checksummed reports whether the state file in use is checksummed. Safe for concurrent use.
func (m *Machine) Checksummed() bool { return m.file.Load().checksummed.Load() }

// verify checks all buckets but the key bucket against their digests, and notes whether the file
// has any.
func (f *stateFile) verify(tx *bbolt.Tx) error {
	f.checksummed.Store(digest.Enabled(tx))
	f.txn = uint64(tx.ID())
	return digest.Verify(tx)
}

// recreateChecksummed closes a file that has no entries, and replaces it by an empty checksummed one.
func (f *stateFile) recreateChecksummed(quota int64) error {
	if err := errors.Join(f.close(), durable.Remove(f.path)); err != nil {
		return err
	}
	db, _, err := openBolt(f.path, os.O_CREATE, quota)
	if err != nil {
		return err
	}
	return errors.Join(db.Update(digest.Enable), db.Close())
}

// Convert begins a defragmentation whose new file is checksummed. A legacy file may have damage that
// nobody has noticed, so the caller compares Defrag.Fingerprint with other members before Finish.
// Errors: those of Defragment.
func (m *Machine) Convert() (*Defrag, error) {
	// Older programs must find the level in the file, so that they refuse it.
	if err := m.commitApplied(); err != nil {
		return nil, err
	}
	return m.beginDefrag(true)
}

// Fingerprint returns the fingerprint of the new file as of the mark at a log index. Step must have copied
// everything before the mark was proposed, and must not be called again before Fingerprint. Otherwise it is
// like Machine.Fingerprint.
func (d *Defrag) Fingerprint(index uint64, throttle func() error) (sum Fingerprint, err error) {
	if err := d.m.commitApplied(); err != nil {
		return sum, err
	}
	sets, err := d.takeChanges()
	if err != nil {
		return sum, err
	}

	markPos := slices.IndexFunc(sets, func(c *changeSet) bool { return c.mark != nil && c.at.index == index })
	if markPos < 0 || len(d.buckets) > 0 {
		return sum, errNoMark
	}
	d.pendingSets = sets[markPos+1:]
	if err := d.writeSynced(sets[:markPos+1]); err != nil {
		return sum, err
	}

	err = boltfile.View(d.dst, func(tx *bbolt.Tx) (err error) {
		withTx := func(step func(*bbolt.Tx) error) error { return step(tx) }
		sum, err = fingerprintOf(sets[markPos].mark.view, withTx, func() error { return errors.Join(d.catchUp(), throttle()) })
		return err
	})
	return sum, err
}

// catchUp writes the committed changes to the new file while a transaction reads it. It leaves them for
// later if the file may outgrow its mapping, because bbolt would wait for that transaction.
func (d *Defrag) catchUp() error {
	var size int64
	if err := boltfile.View(d.dst, func(tx *bbolt.Tx) error { size = tx.Size(); return nil }); err != nil {
		return err
	}
	if d.f.headroom(size) < 4*d.m.defrag.pendingBytes+commitHeadroom {
		return nil
	}
	sets, err := d.takeChanges()
	if err != nil || len(sets) == 0 {
		return err
	}
	return d.writeSynced(sets)
}

// writeSynced writes change sets to the new file, and syncs it.
func (d *Defrag) writeSynced(sets []*changeSet) error {
	if err := d.write(sets, false, nil); err != nil {
		return err
	}
	return d.dst.Sync()
}
