package notice

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
)

const (
	// fileTimeout is how long a note waits for a file on a hanging mount.
	fileTimeout = time.Second
	// fileInterval is the shortest time between two checks of a file.
	fileInterval = 100 * time.Millisecond
	// restartInterval is longer, because those checks parse and decrypt keys.
	restartInterval = time.Second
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

// Restart checks the files that a running member can do without, and that its next start needs.
type Restart struct{ *lookup[[]*Notice] }

// NewRestart returns the Restart of a member that has started with c, as the user specified it.
func NewRestart(c config.Config) Restart {
	return Restart{newLookup(func(ctx context.Context) []*Notice { return restartObstacles(ctx, c) }, restartInterval)}
}

// Notices returns a warning for each reason why a start would fail now.
func (r Restart) Notices() []*Notice { return r.latest() }

func restartObstacles(ctx context.Context, c config.Config) (notices []*Notice) {
	report := func(err error) {
		text := strings.ReplaceAll(err.Error(), "`", "") // status would escape a member's backticks
		notices = append(notices, health.RestartBlocked.New(health.Args{"error": text}).Notice())
	}

	checks, err := outage.Call(ctx, "the configuration file or "+c.DataDir, func() ([]host.FileCheck, error) { return nextChecks(c) })
	if err != nil {
		report(err)
	}

	for _, check := range checks {
		paths := slices.DeleteFunc(slices.Clone(check.Paths), func(path string) bool { return path == "" })
		_, err := outage.Call(ctx, strings.Join(paths, " or "), func() (struct{}, error) {
			if slices.ContainsFunc(paths, onlyStartReads) {
				return struct{}{}, nil
			}
			return struct{}{}, check.Load()
		})
		if err != nil {
			report(err)
		}
	}
	return notices
}

func nextChecks(c config.Config) ([]host.FileCheck, error) {
	next, err := config.AtNextStart(c)
	if err != nil {
		return nil, err
	}
	h, err := host.Describe(next, zerolog.Nop())
	if err != nil {
		return nil, err
	}
	return h.FileChecks(), nil
}

// onlyStartReads reports whether a start may be able to read a file that the running member cannot or must not read.
func onlyStartReads(path string) bool {
	info, err := os.Stat(path)
	isStream := err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeCharDevice) != 0
	return isStream || access.AwaitsUnit(path)
}
