package notice

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/host/config"
)

const (
	// fileTimeout is how long a note waits for a file on a hanging mount.
	fileTimeout = time.Second
	// fileInterval is the shortest time between two checks of a file.
	fileInterval = 100 * time.Millisecond
)

// Files checks the files that a member can start without, and that a later task needs.
type Files struct{ *lookup[[]*Notice] }

// NewFiles returns the Files of a member, which it has checked once.
func NewFiles(ctx context.Context, c config.Config) Files {
	f := Files{newLookup(func(ctx context.Context) []*Notice { return unreadableFiles(ctx, c) }, fileInterval)}
	f.last.Store(new(f.fetch(ctx)))
	return f
}

// Notices returns a note for each file that is unusable now.
func (f Files) Notices() []*Notice { return f.latest() }

func unreadableFiles(ctx context.Context, c config.Config) (notes []*Notice) {
	for _, f := range []struct{ flag, path, use string }{
		{"restore-key-file", c.RestoreKeyFile, "--restore-from"},
		{"login-key-token-file", c.LoginKeyTokenFile, "a login with --login-key-url"},
		{"login-key-ca-file", c.LoginKeyCAFile, "a login with --login-key-url"},
	} {
		if f.path == "" {
			continue
		}

		_, err := outage.Within(ctx, fileTimeout, f.path, func() (struct{}, error) { return struct{}{}, checkFile(f.path) })
		if err != nil {
			unreadable := health.FileUnreadable.New(health.Args{"flag": f.flag, "error": err, "use": f.use})
			notes = append(notes, withCode(problem.Code(f.flag), unreadable))
		}
	}
	return notes
}

// checkFile does not open the file, because it may be a pipe.
func checkFile(path string) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() == 0 {
		return errors.New("the file is empty")
	}
	return unix.Access(path, unix.R_OK)
}
