package fsm

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
)

// damageSet are the values that reads have found damaged or missing in the state file.
type damageSet struct {
	machine atomic.Pointer[Machine] // nil while the file is opened
	added   chan struct{}           // see Machine.Found

	mu     sync.Mutex
	values map[string]*kv.Damage // by ID
}

func newDamageSet() *damageSet {
	return &damageSet{added: make(chan struct{}, 1), values: map[string]*kv.Damage{}}
}

// add is kv.Options.OnDamage. Damage to more than a value halts the Machine.
func (s *damageSet) add(d *kv.Damage) {
	switch d.Kind {
	case kv.DamagedFile:
		if m := s.machine.Load(); m != nil {
			m.Halt(corrupt(m.Path(), d))
		}
	case kv.LostValue:
		s.remove(string(d.ID))
	case kv.DamagedValue, kv.MissingValue:
		s.mu.Lock()
		defer s.mu.Unlock()
		_, known := s.values[string(d.ID)]
		s.values[string(d.ID)] = d
		if !known && len(s.added) == 0 {
			s.added <- struct{}{}
		}
	}
}

func (s *damageSet) remove(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.values, id)
}

func (s *damageSet) list() []*kv.Damage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.values))
}

// Found gets a signal when a value is added to Unreadable.
func (m *Machine) Found() <-chan struct{} { return m.damaged.added }

// Unreadable returns the values that are known to be damaged or missing in the state file. It does
// not read the file. Safe for concurrent use.
func (m *Machine) Unreadable() []*kv.Damage { return m.damaged.list() }

// ReadValue is kv.View.ReadRecord on the newest view. It removes a value that is compacted or lost from
// Unreadable. A state file without checksums cannot verify a value, and returns kv.ErrNoRecord. Safe for
// concurrent use.
func (m *Machine) ReadValue(id, key []byte) (record []byte, err error) {
	err = kv.ErrNoRecord
	if m.Checksummed() {
		record, err = m.View().KV.ReadRecord(id, key)
	}
	if errors.Is(err, kv.ErrCompacted) || errors.Is(err, kv.ErrFutureRevision) || !m.Checksummed() {
		m.damaged.remove(string(id))
	}
	return record, err
}

// RestoreValues overwrites damaged or missing values with verified records, by ID, and syncs the file. It
// returns how many of them were not intact, and the file that keeps the damaged bytes, if there were
// any. Safe for concurrent use.
func (m *Machine) RestoreValues(records map[string][]byte) (restored int, evidencePath string, err error) {
	ids := slices.Collect(maps.Keys(records))
	evidencePath, err = m.rewrite(ids, func(tx *bbolt.Tx, id string) error {
		repaired, err := kv.RepairValue(tx, []byte(id), records[id])
		if repaired {
			restored++
		}
		return err
	})
	if err != nil {
		return 0, "", err
	}
	return restored, evidencePath, nil
}

// MarkMissing replaces damaged values by placeholders, and syncs the file. It returns the file that keeps
// the damaged bytes. Safe for concurrent use.
func (m *Machine) MarkMissing(ids []string) (evidencePath string, err error) {
	return m.rewrite(ids, func(*bbolt.Tx, string) error { return nil })
}

// rewrite sets the damaged values among ids aside, and then calls change for each ID, in one transaction.
func (m *Machine) rewrite(ids []string, change func(tx *bbolt.Tx, id string) error) (evidencePath string, err error) {
	f := m.file.Load()
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	if f.closed {
		return "", kv.ErrClosed
	}
	if err := cmp.Or(m.checkWritable(), f.commitErr); err != nil {
		return "", err
	}

	if f.defragging != nil { // it may have copied a placeholder already
		*f.defragging = defragChanges{overflowed: true}
	}
	f.abortBlockingBackups(0)

	remainingDamage := map[string]error{}
	err = f.update(func(tx *bbolt.Tx, check spanCheck) error {
		var evidence []damagedRecord
		for _, id := range ids {
			if len(id) < revisionBytes {
				return kv.ErrNoRecord
			}
			rev := int64(binary.BigEndian.Uint64([]byte(id)))
			if err := errors.Join((*pages)(f).Check(rev, rev), check(rev, rev)); err != nil {
				return err
			}

			old, err := kv.MarkMissing(tx, []byte(id))
			if err = errors.Join(err, change(tx, id)); err != nil {
				return err
			}
			if old != nil {
				key, _ := kv.StoredKey(old)
				evidence = append(evidence, damagedRecord{Key: fmt.Sprintf("%q", key), Revision: rev, Record: old})
			}
			if stored := tx.Bucket(kv.BucketKey).Get([]byte(id)); stored != nil {
				remainingDamage[id] = kv.VerifyRecord([]byte(id), stored)
			}
		}

		if evidencePath, err = saveDamagedRecords(f.path, evidence); err != nil {
			return err
		}
		return f.index.mark(tx)
	})
	if err != nil {
		return "", m.haltOnDamage(err)
	}

	f.updateUsed()
	for _, id := range ids {
		if d, ok := errors.AsType[*kv.Damage](remainingDamage[id]); ok {
			m.damaged.add(d)
		} else {
			m.damaged.remove(id)
		}
	}
	return evidencePath, nil
}

// damagedRecord is a line of the file that keeps damaged values.
type damagedRecord struct {
	Key      string `json:"key"`
	Revision int64  `json:"revision"`
	Record   []byte `json:"record"` // as it was stored
}

// maxDamageFileBytes is the size in bytes at which the file of damaged values is rotated.
const maxDamageFileBytes = 16 << 20

// saveDamagedRecords appends records to a file beside the state file, and returns its path.
func saveDamagedRecords(state string, records []damagedRecord) (path string, err error) {
	if len(records) == 0 {
		return "", nil
	}

	path = filepath.Join(filepath.Dir(state), "damaged-values.jsonl")
	if info, err := os.Stat(path); err == nil && info.Size() >= maxDamageFileBytes {
		if err := os.Rename(path, path+".1"); err != nil {
			return "", err
		}
	}

	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return "", err
	}
	for _, r := range records {
		err = errors.Join(err, json.NewEncoder(f).Encode(r))
	}
	return path, errors.Join(err, f.Sync(), f.Close())
}

// applyLost marks values as lost. The entry has everything that this needs, so no member reads its disk.
func (m *Machine) applyLost(index uint64, body []byte) Result {
	var lost conclavepb.ValueRevisions
	m.decode(index, body, &lost)
	m.changed.otherBytes += len(body)
	m.beginBatch()
	for _, r := range lost.GetRevisions() {
		if m.batch.MarkLost(r.GetId(), r.GetHead()) {
			key, _ := kv.StoredKey(r.GetHead())
			m.log.Error().Str("key", fmt.Sprintf("%.1000q", key)).Uint64("revision", binary.BigEndian.Uint64(r.GetId())).
				Msg("no member has an intact copy of a value; restore the key from a backup, overwrite it or delete it")
		}
	}
	return Result{}
}
