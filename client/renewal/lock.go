package renewal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// LockTimeout leaves another command time for a login, which may open a browser.
const LockTimeout = 5 * time.Minute

// Lock waits up to a timeout until no other command replaces the files in a certificate's directory. It locks the
// directory itself, because a lock file could be another program's. Where that is impossible, as on NFS, it
// returns without a lock. Error: durable.ErrInUse.
func Lock(ctx context.Context, certFile string, timeout time.Duration) (unlock func(), err error) {
	dir, err := os.OpenFile(filepath.Dir(certFile), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return func() {}, nil //nolint:nilerr // reading the files reports a directory that is missing
	}
	unlock = func() { _ = durable.CloseLocked(dir) } // at the latest, the exit releases it

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		if !wait.For(ctx, 100*time.Millisecond) {
			unlock()
			return nil, fmt.Errorf("directory %s: %w", dir.Name(), durable.ErrInUse)
		}
	}
	return unlock, nil
}
