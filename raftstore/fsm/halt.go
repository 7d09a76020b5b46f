package fsm

import (
	"errors"
	"fmt"
	"os"

	"github.com/conclave-kv/conclave/kv"
)

// HaltError says that a committed entry cannot be applied, because its result depends on damaged data.
type HaltError struct {
	Index uint64 // of the entry
	Err   error
}

func (e *HaltError) Error() string {
	return fmt.Sprintf("cannot apply log entry %d: %v", e.Index, e.Err)
}

// Unwrap returns the damage.
func (e *HaltError) Unwrap() error { return e.Err }

// Loss is a value that counts as lost from a log entry on. All members halted at that entry because none
// had the value, so no later entry could declare it lost.
type Loss struct {
	Index uint64 `json:"index"`
	// ID and Head are those of the value's kv.Damage.
	ID   []byte `json:"id"`
	Head []byte `json:"head,omitempty"`
}

// applyLosses applies the Options.Losses of an entry, before its requests.
func (m *Machine) applyLosses(index uint64) {
	for _, l := range m.losses {
		if l.Index == index {
			m.beginBatch()
			m.batch.MarkLost(l.ID, l.Head)
		}
	}
}

// AwaitBatch waits for the entries that are being applied, and then returns Applied. Safe for
// concurrent use.
func (m *Machine) AwaitBatch() uint64 {
	m.applying.Lock()
	defer m.applying.Unlock()
	return m.Applied()
}

// Halt stops the Machine permanently because its state file is damaged. From then on it applies and
// publishes nothing, and gives its state to no other member. Only the first call has an effect.
// Safe for concurrent use.
func (m *Machine) Halt(cause error) {
	if !m.halted.CompareAndSwap(nil, &cause) {
		return
	}
	m.file.Load().queue.close()
	if m.onHalt != nil {
		m.onHalt(cause)
	}
}

// Halted returns why the Machine has halted, or nil. Safe for concurrent use.
func (m *Machine) Halted() error {
	if cause := m.halted.Load(); cause != nil {
		return *cause
	}
	return nil
}

// haltOnDamage halts the Machine if err reports damage, and returns err.
func (m *Machine) haltOnDamage(err error) error {
	if errors.Is(err, kv.ErrCorrupt) {
		m.Halt(err)
	}
	return err
}

// recoverHalt halts the Machine if Machine.fatal has panicked because of damage. It must be deferred.
func (m *Machine) recoverHalt() {
	switch p := recover().(type) {
	case nil:
	case *HaltError:
		m.Halt(p)
	default:
		panic(p)
	}
}

// abandonBatch drops everything that was applied since the last Publish, and ends the batch. The state
// in memory is unusable afterwards, except for published views. The log still has the entries.
func (m *Machine) abandonBatch() {
	for _, r := range m.results {
		r.Owed.Drop()
	}
	m.results = nil
	m.deliveries = nil
	m.batch = nil
	m.changed = changeSet{}
	m.applyHeld = false
	m.applying.Unlock()
}

// checkWritable returns an error if the Machine has halted and its file must stay as it is. A file with
// one unusable value still accepts the changes that were published before.
func (m *Machine) checkWritable() error {
	err := m.Halted()
	if d, ok := errors.AsType[*kv.Damage](err); ok && d.Kind != kv.DamagedFile {
		return nil
	}
	return err
}

// CheckFile verifies a state file that is about to replace a damaged one, and returns its position and
// its cluster's incarnation ID. o.Path is the file. Errors: errNotReceived, ErrCorrupt, ErrNewerFormat.
func CheckFile(o Options) (index, term uint64, incarnation string, err error) {
	if _, err := os.Stat(o.Path); err != nil {
		return 0, 0, "", err
	}
	m := &Machine{quota: o.Quota, kvOptions: indexOnly, maxLevel: NewestLevel, log: o.Log}
	m.file.Store(&stateFile{path: o.Path})
	file, err := m.Prepare(o.Path)
	if err != nil {
		return 0, 0, "", err
	}
	index, term = file.Position()
	return index, term, file.(*prepared).incarnation, file.Close()
}
