package fsm

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
)

// errNotReceived: a file is not a state file from another member.
var errNotReceived = errors.New("fsm: not the state file of a member")

// Snapshot opens a copy of the state file as of the last Commit. Until the copy is closed, the file
// grows instead of reusing space. If the file outgrows its mapping meanwhile, WriteTo returns
// ErrBackupEnded, as it does after Machine.Close. WriteTo verifies a checksummed file, and fails before
// the last bytes if it finds damage, or a missing value that was not in Unreadable. Safe for concurrent use.
func (m *Machine) Snapshot() (interface {
	Position() (index, term uint64)
	Membership() (index uint64, conf *conclavepb.Configuration)
	Size() int64
	io.WriterTo
	io.Closer
}, error) {
	if err := m.Halted(); err != nil {
		return nil, err
	}

	b, err := m.Backup()
	if err != nil {
		return nil, err
	}

	b.forInstall.Store(true)
	s := &snapshot{Backup: b, machine: m, known: m.Unreadable()}
	err = b.withTx(func(tx *bbolt.Tx) error {
		err := boltfile.Guard(func() (err error) { s.position, err = loadPosition(tx); return err })
		if err != nil && b.checksummed {
			b.onDamage(err)
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return s, nil
}

// snapshot is a Backup for another member.
type snapshot struct {
	position
	*Backup
	machine *Machine
	known   unreadable // the values that were known to be unreadable when the copy began
}

// snapshotBuffer is how much of a snapshot is read at a time, in bytes.
const snapshotBuffer = 256 << 10

func (s *snapshot) WriteTo(w io.Writer) (int64, error) {
	return io.CopyBuffer(w, s.content(), make([]byte, snapshotBuffer))
}

// Prepare verifies and loads a state file that another member sent. It does not affect the file in
// use. The new file may be renamed afterwards. Errors: errNotReceived, ErrCorrupt,
// ErrNewerFormat.
func (m *Machine) Prepare(path string) (interface {
	Position() (index, term uint64)
	Membership() (index uint64, conf *conclavepb.Configuration)
	Install() (drain func() error)
	Close() error
}, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() == 0 {
		return nil, fmt.Errorf("%w: %s is empty", errNotReceived, path)
	}

	m.addPreparing(1)
	reports := &deferredReports{onDamage: m.kvOptions.OnDamage}
	keys := m.kvOptions
	keys.OnDamage = new(reports.report)
	if view := m.View(); view != nil { // CheckFile has none
		keys.Share = view.KV // both indexes are in memory until the install
	}
	f, l, err := openFile(path, 0, m.quota, keys, m.maxLevel)
	if err == nil {
		if err = f.verifyReceived(); err == nil && l.at.index == 0 {
			err = fmt.Errorf("%w: %s has no position in the log", errNotReceived, path)
		}
		if err != nil {
			err = errors.Join(err, f.close())
		}
	}
	if err != nil {
		m.addPreparing(-1)
		return nil, err
	}

	f.path = m.file.Load().path
	f.compress = m.compress
	return &prepared{position: l.at, loaded: l, machine: m, file: f, reports: reports}, nil
}

// addPreparing counts the prepared files that may replace the one in use. While there are any, no
// defragmentation may replace it.
func (m *Machine) addPreparing(n int) {
	m.installMu.Lock()
	defer m.installMu.Unlock()
	m.preparing += n
}

// prepared is a state file that waits to be installed.
type prepared struct {
	position
	loaded
	machine *Machine
	file    *stateFile
	reports *deferredReports
}

// Install replaces the Machine's state by the file's: everything in memory, the queue of
// changes, and the position in the log. No entry may be applied during the call. Everything else
// may continue. drain waits for readers of the old file, and closes it. Older views then return
// kv.ErrClosed when they need the file.
func (p *prepared) Install() (drain func() error) {
	m := p.machine
	m.applying.Lock()
	old := m.file.Load()
	m.loaded = p.loaded
	m.file.Store(p.file)
	view := m.publishView()
	m.stateReplaced = true
	m.notifyWatches(view, nil)
	m.applying.Unlock()

	m.addPreparing(-1)
	m.sink.Installed(view)
	p.reports.release()
	return old.close
}

// Close closes the file. Call it instead of Install.
func (p *prepared) Close() error {
	p.machine.addPreparing(-1)
	return p.file.close()
}

// read calls fn with the file in use, and again if an install has replaced that file meanwhile.
func (m *Machine) read(fn func(*stateFile) error) error {
	for {
		f := m.file.Load()
		err := fn(f)
		if !errors.Is(err, kv.ErrClosed) || m.file.Load() == f {
			return err
		}
	}
}
