package fsm

import (
	"errors"
	"sync"
)

// Members compare their state files at a mark, which is an entry of KindCompare. A member that expects
// one ends a transaction exactly there, and keeps that version of the file until it is asked.

// errNoMark means that this member has not kept its state file as of that log index.
var errNoMark = errors.New("the state file was not kept at that log index")

// A mark is the state file as of one entry.
type mark struct {
	owner *marks
	view  *View
	file  *stateFile
	// read returns the fingerprint. backup is the version of the file that it reads, if it still has to.
	read   func(rest func() error) (Fingerprint, error)
	backup *Backup
}

// marks are the marks whose fingerprint has not been requested yet.
type marks struct {
	mu       sync.Mutex
	expected int
	byIndex  map[uint64]*mark // by log index
}

// ExpectMark makes the Machine keep its state file at each mark, until done is called. Calling done
// again has no effect. Safe for concurrent use.
func (m *Machine) ExpectMark() (done func()) {
	s := &m.marks
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expected++
	if s.byIndex == nil {
		s.byIndex = map[uint64]*mark{}
	}

	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.expected--; s.expected == 0 {
			for _, k := range s.byIndex {
				k.close()
			}
			s.byIndex = nil
		}
	})
}

// applyCompare applies a mark. The response is its log index.
func (m *Machine) applyCompare(index uint64) Result {
	m.marks.mu.Lock()
	defer m.marks.mu.Unlock()
	if m.marks.expected > 0 {
		m.changed.mark = &mark{owner: &m.marks}
	}
	return Result{Response: index}
}

// capture keeps the file, whose last transaction ended at the mark. It reads a small file at once, so that
// later commits are not delayed by a reader.
func (k *mark) capture(f *stateFile) {
	b, err := f.backup()
	if err != nil {
		return
	}

	k.file = f
	k.backup = b
	k.read = func(throttle func() error) (Fingerprint, error) { return fingerprintOf(k.view, b.withTx, throttle) }
	if b.size <= f.eagerFingerprintBytes {
		sum, err := k.read(func() error { return nil })
		k.close()
		k.read = func(func() error) (Fingerprint, error) { return sum, err }
	}

	s := k.owner
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.expected == 0 {
		k.close()
		return
	}
	s.byIndex[k.view.Applied] = k
}

// eagerFingerprintBytes is the size of a file up to which keep reads it, in bytes.
const eagerFingerprintBytes = 16 << 20

func (k *mark) close() {
	if k.backup != nil {
		_ = k.backup.Close() // it was only read
		k.backup = nil
	}
}

// Fingerprint returns the fingerprint of the state file as of the mark at a log index, once for each mark.
// The Machine must have expected and applied the mark. Fingerprint calls throttle periodically, and
// stops if that returns an error. Safe for concurrent use. Errors: ErrCopying, ErrBackupEnded, kv.ErrCorrupt.
func (m *Machine) Fingerprint(index uint64, throttle func() error) (Fingerprint, error) {
	if err := m.commitApplied(); err != nil {
		return Fingerprint{}, err
	}

	m.marks.mu.Lock()
	k := m.marks.byIndex[index]
	delete(m.marks.byIndex, index)
	m.marks.mu.Unlock()
	if k == nil {
		return Fingerprint{}, errNoMark
	}
	defer k.close()

	sum, err := k.read(throttle)
	return sum, m.noteDamage(k.file, err)
}

// commitApplied commits everything that the newest view contains.
func (m *Machine) commitApplied() error {
	m.applying.Lock() // Publish queues the changes after it has stored the view
	err := m.Halted()
	m.applying.Unlock()
	if err != nil {
		return err
	}
	return m.Commit()
}
