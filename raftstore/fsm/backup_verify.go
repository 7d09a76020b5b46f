package fsm

import (
	"errors"
	"io"
	"slices"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
)

// step runs one step of a scan of the copy. The caller holds b.mu. Damage in a checksummed file is
// reported to the Machine.
func (b *Backup) step(s *fileScan) (more bool, err error) {
	known := len(s.unreadable)
	err = boltfile.Guard(func() (err error) {
		more, err = s.step()
		return err
	})
	for _, d := range s.unreadable[known:] {
		b.onDamage(d)
	}
	if err != nil && b.checksummed {
		b.onDamage(err)
	}
	return more, err
}

// scan runs a complete scan of the copy. It calls throttle between the steps.
func (b *Backup) scan(s *fileScan, throttle func() error) (err error) {
	for more := true; more && err == nil; {
		err = b.withTx(func(tx *bbolt.Tx) (err error) {
			s.tx = tx
			more, err = b.step(s)
			return err
		})
		if err == nil {
			err = throttle()
		}
	}
	return err
}

// reportBackupDamage passes on damage that a copy of db has met, if that is still the file in use.
func (m *Machine) reportBackupDamage(db *bbolt.DB, err error) {
	f := m.file.Load()
	d, ok := errors.AsType[*kv.Damage](err)
	switch {
	case f.db.Load() != db:
	case !ok || d.Kind == kv.DamagedFile:
		m.Halt(corrupt(f.path, err))
	case m.kvOptions.OnDamage != nil:
		(*m.kvOptions.OnDamage)(d)
	}
}

// verifiedCopy reads a checksummed state file for another member. It verifies the file at the pace of
// the reader, and withholds the last bytes until all of it has passed.
type verifiedCopy struct {
	from *snapshot
	scan fileScan
	sent int64
	done bool
}

func (c *verifiedCopy) Read(p []byte) (int, error) {
	// Keep the scan ahead of the reader, and finish it before the last bytes are read.
	for end := c.sent + int64(len(p)); !c.done && (c.scan.read < end || end >= c.from.Size()); {
		err := c.from.withTx(func(tx *bbolt.Tx) error {
			known := len(c.scan.unreadable)
			c.scan.tx = tx
			more, err := c.from.step(&c.scan)
			c.done = !more
			return errors.Join(err, c.scan.unreadable[known:].ofKind(kv.DamagedValue).err())
		})
		if err == nil && c.done {
			err = c.from.newlyMissing(c.scan.unreadable).err()
		}
		if err != nil {
			return 0, err
		}
	}

	n, err := c.from.Read(p)
	c.sent += int64(n)
	return n, err
}

// newlyMissing returns the missing values that the Machine did not know of when the copy began, as after a
// start with a saved index. The receiver was not asked for them, and may have their only copy.
func (s *snapshot) newlyMissing(found unreadable) unreadable {
	known := make(map[string]bool, len(s.known))
	for _, d := range s.known {
		known[string(d.ID)] = true
	}
	return slices.DeleteFunc(found.ofKind(kv.MissingValue), func(d *kv.Damage) bool {
		if known[string(d.ID)] {
			return true
		}
		_, err := s.machine.View().KV.ReadRecord(d.ID, d.Key)
		return !errors.Is(err, kv.ErrCorrupt) // it is repaired, compacted or lost by now
	})
}

// content returns the reader of a copy for another member.
func (s *snapshot) content() io.Reader {
	if s.checksummed {
		return &verifiedCopy{from: s, scan: fileScan{form: formNative}}
	}
	return struct{ io.Reader }{s.Backup}
}

// verifyReceived refuses a received file with any damage. Placeholders are not damage.
func (f *stateFile) verifyReceived() error {
	err := f.view(func(tx *bbolt.Tx) error {
		values, err := verifyFile(tx)
		return errors.Join(err, values.ofKind(kv.DamagedValue).err(), boltfile.Unmap(tx))
	})
	if err != nil {
		return loadError(f.path, err)
	}
	return nil
}

// deferredReports keeps the reports about a received file until it is installed. Before that they would
// be taken for damage of the file in use.
type deferredReports struct {
	onDamage *func(*kv.Damage) // may be nil

	mu       sync.Mutex
	held     []*kv.Damage
	released bool
}

func (h *deferredReports) report(d *kv.Damage) {
	h.mu.Lock()
	released := h.released
	if !released {
		h.held = append(h.held, d)
	}
	h.mu.Unlock()
	if released && h.onDamage != nil {
		(*h.onDamage)(d)
	}
}

func (h *deferredReports) release() {
	h.mu.Lock()
	held := h.held
	h.held = nil
	h.released = true
	h.mu.Unlock()
	for _, d := range held {
		h.report(d)
	}
}
