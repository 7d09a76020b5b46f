package discovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// Keeper stores the registry of a Service. Its methods are safe for concurrent use.
type Keeper interface {
	// View returns the newest committed state.
	View(ctx context.Context) (*registry.View, error)
	// Apply executes a command and returns the registry's error, if any. View shows the result.
	Apply(ctx context.Context, cmd []byte) error
	// Changed returns a channel that is closed at the next change after the call.
	Changed() <-chan struct{}
}

// File keeps a registry in one file, for a standalone service. Each change is on stable storage
// before Apply returns.
type File struct {
	db *bbolt.DB

	mu       sync.Mutex
	registry *registry.Registry
	changed  chan struct{}
}

var _ Keeper = (*File)(nil)

// OpenFile opens the file, or creates it so that only its owner can read it. It rejects a database
// with other content, such as a snapshot, and leaves it unchanged.
func OpenFile(path string) (*File, error) {
	var db *bbolt.DB
	err := durable.Initialize(path, func() (err error) {
		if err = checkContent(path); err == nil {
			db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
		}
		return err
	})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%q is in use by another process; each service needs its own file", path)
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("the directory %q does not exist; create it first", filepath.Dir(path))
	case err != nil:
		return nil, fmt.Errorf("%q cannot be used (%w); specify a file created by this command, or a new file", path, err)
	}

	f := &File{db: db, changed: make(chan struct{})}
	err = db.View(func(tx *bbolt.Tx) (err error) {
		f.registry, err = registry.Open(tx)
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%q: %w", path, err), db.Close())
	}
	return f, nil
}

// checkContent checks an existing file read-only, because opening a database for writing can already
// change it.
func checkContent(path string) error {
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		return nil //nolint:nilerr // opening the file reports it
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	return errors.Join(db.View(registry.CheckStandalone), db.Close())
}

// Close closes the file.
func (f *File) Close() error { return f.db.Close() }

// View implements Keeper.
func (f *File) View(context.Context) (*registry.View, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.registry.View(), nil
}

// Changed implements Keeper.
func (f *File) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// Apply implements Keeper. After a failed write it reads the file again, so that memory never
// has anything that the file lacks.
func (f *File) Apply(_ context.Context, cmd []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	applyErr := f.registry.Apply(cmd)
	_, changes := f.registry.Freeze()
	if changes == nil {
		return applyErr
	}

	if err := f.db.Update(changes.Write); err != nil {
		reloadErr := f.db.View(func(tx *bbolt.Tx) error {
			r, err := registry.Open(tx)
			if err == nil {
				f.registry = r
			}
			return err
		})
		return errors.Join(fmt.Errorf("write %s: %w", f.db.Path(), err), reloadErr)
	}

	close(f.changed)
	f.changed = make(chan struct{})
	return applyErr
}
