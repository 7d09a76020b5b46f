package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/vault"
)

// devDir is the absolute path of a directory that `conclave dev` works in.
// Everything it makes there has a name given here.
type devDir string

func (d devDir) path(name string) string          { return filepath.Join(string(d), name) }
func (d devDir) statePath() string                { return d.path("dev.json") }
func (d devDir) ignorePath() string               { return d.path(".gitignore") }
func (d devDir) secretPath() string               { return d.path("cluster.secret") }
func (d devDir) binPath() string                  { return d.path("bin") }
func (d devDir) programPath() string              { return filepath.Join(d.binPath(), "conclave") }
func (d devDir) envPath() string                  { return d.path("env") }
func (d devDir) caPath() string                   { return d.path("ca.crt") }
func (d devDir) certPath() string                 { return d.path(devUser + ".crt") }
func (d devDir) keyPath() string                  { return d.path(devUser + ".key") }
func (d devDir) dataPath(member string) string    { return d.path(member + ".conclave") }
func (d devDir) hostKeyPath(member string) string { return d.path(member + ".host.key") }
func (d devDir) logPath(member string) string     { return d.path(member + ".log") }
func (d devDir) oldLogPath(member string) string  { return d.path(member + ".log.1") }
func (d devDir) auditDir(member string) string    { return d.path(member + ".audit") }

// membershipDir is where members record their cluster, beside their host keys.
func (d devDir) membershipDir() string { return d.path("membership") }

func (d devDir) membershipPath(member string) string {
	return filepath.Join(d.membershipDir(), member+".json")
}

// createdPaths lists the paths that dev creates, in order of deletion. The state file is last, because it marks the
// directory as dev's.
func (d devDir) createdPaths(members []devMemberState) []string {
	var list []string
	for _, m := range members {
		list = append(list, d.dataPath(m.Name), d.hostKeyPath(m.Name), d.membershipPath(m.Name), d.logPath(m.Name), d.oldLogPath(m.Name),
			d.auditDir(m.Name))
	}
	return append(list, d.membershipDir(), d.programPath(), d.binPath(), d.envPath(), d.caPath(), d.certPath(), d.keyPath(),
		d.secretPath(), d.ignorePath(), d.statePath())
}

// removeIfEmpty removes a directory in which nothing was made.
func (d devDir) removeIfEmpty() error {
	entries, err := os.ReadDir(string(d))
	if err != nil || len(entries) > 0 {
		return err
	}
	return os.Remove(string(d))
}

// openDir makes and locks the directory and reads what is in it.
func (d *dev) openDir(ctx context.Context) error {
	if err := durable.MkdirAll(string(d.dir), 0o700); err != nil {
		return fmt.Errorf("--dir %s: %w; specify a directory that this user can create", d.dir, err)
	}
	// Resolve symbolic links, so that the binary's path can be compared with the one the kernel reports for a process.
	if real, err := filepath.EvalSymlinks(string(d.dir)); err == nil {
		d.dir = devDir(real)
	}

	lock, err := durable.Lock(string(d.dir))
	if errors.Is(err, durable.ErrInUse) {
		return fmt.Errorf("--dir: %w: another conclave dev is running there; use it, stop it with Ctrl-C, or specify another --dir", err)
	}
	if err != nil {
		return fmt.Errorf("--dir %s: %w", d.dir, err)
	}
	d.lock = lock

	d.state, err = loadDevState(d.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		d.fresh = true
		return d.checkForeign()
	case err != nil:
		return err
	case d.reset:
		return d.removeAll(ctx)
	case d.members != 0 && d.members != len(d.state.Members):
		return exit.Failf(exit.BadArgs, "--members %d: the cluster in %s has %d; omit the flag to resume it, or add --reset to start from scratch",
			d.members, d.dir, len(d.state.Members))
	}
	return nil
}

// checkForeign refuses a directory that contains files of others.
func (d *dev) checkForeign() error {
	entries, err := os.ReadDir(string(d.dir))
	if err != nil {
		return fmt.Errorf("--dir %s: %w", d.dir, err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".lock") {
			return fmt.Errorf("--dir %s contains %q and is not a conclave dev cluster: specify an empty or new directory", d.dir, e.Name())
		}
	}
	return nil
}

// removeAll deletes what an earlier run made, and nothing else.
func (d *dev) removeAll(ctx context.Context) error {
	if stray := d.awaitOrphans(ctx); stray != nil {
		return fmt.Errorf("--reset: %s is a member of this cluster and is still running; stop it first", stray)
	}

	for _, path := range d.dir.createdPaths(d.state.Members) {
		if path == d.dir.programPath() { // this process may be running from it; prepare replaces it
			continue
		}
		remove := os.Remove
		if strings.HasSuffix(path, ".conclave") || strings.HasSuffix(path, ".audit") {
			remove = os.RemoveAll
		}
		err := remove(path)
		if (path == d.dir.binPath() || path == d.dir.membershipDir()) && err != nil {
			continue // it has files that dev did not create
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("--reset: %w", err)
		}
	}

	d.out.line("reset", "deleted the cluster of %s in %s", printing.Count(len(d.state.Members), "member"), d.dir)
	entries, err := os.ReadDir(string(d.dir))
	if err != nil {
		return fmt.Errorf("--dir %s: %w", d.dir, err)
	}
	// Report what remains, except the lock file and a bin directory with only the binary.
	for _, e := range entries {
		files, _ := os.ReadDir(d.dir.path(e.Name()))
		onlyBinary := d.dir.path(e.Name()) == d.dir.binPath() && len(files) <= 1
		if e.Name() != ".lock" && !onlyBinary {
			d.out.line("", "not deleted, because conclave dev did not create it: %s", d.dir.path(e.Name()))
		}
	}

	d.state = devState{}
	d.fresh = true
	return nil
}

// choosePorts chooses members and ports of a new cluster, and saves them before anything else is made.
// So all that is found later is known to be dev's. An earlier cluster keeps its ports.
func (d *dev) choosePorts(ctx context.Context) error {
	if !d.fresh {
		d.out.line("directory", "%s, resuming the existing cluster of %s", d.dir, printing.Count(len(d.state.Members), "member"))
		return d.awaitPorts(ctx)
	}

	n := cmp.Or(d.members, devDefaultMembers)
	state, detours, err := chooseDevState(n, freeTCP, freeUDP)
	if err != nil {
		return err
	}
	d.state = state
	if err := d.state.save(d.dir); err != nil {
		return fmt.Errorf("--dir %s: %w", d.dir, err)
	}

	d.out.line("directory", "%s, starting a new cluster of %s", d.dir, printing.Count(n, "member"))
	if n%2 == 0 {
		d.out.line("members", "%d members tolerate the loss of %d, the same as %d: use an odd number", n, (n-1)/2, n-1)
	}
	for _, detour := range detours {
		d.out.line("ports", "%s", detour)
	}
	return nil
}

// prepare makes the files members start from: the secret, once, and a copy of
// this program, each time.
func (d *dev) prepare(context.Context) error {
	// Keep the secret out of Git, in case the directory is inside a repository.
	if err := os.WriteFile(d.dir.ignorePath(), []byte("*\n"), 0o600); err != nil {
		return fmt.Errorf("--dir %s: %w", d.dir, err)
	}
	if err := d.copyProgram(); err != nil {
		return fmt.Errorf("copy the binary to %s: %w", d.dir.programPath(), err)
	}
	return d.openSecret()
}

// openSecret reads the cluster's secret, or makes one for a cluster that has
// no member yet.
func (d *dev) openSecret() (err error) {
	if missing(d.dir.secretPath()) {
		for _, m := range d.state.Members {
			if path := d.dir.dataPath(m.Name); !missing(path) {
				return fmt.Errorf("%s is missing, but %s requires it: restore it, or start from scratch with --reset", d.dir.secretPath(), path)
			}
		}
		secret, err := vault.NewSecret(time.Now())
		if err == nil {
			err = secret.Write(d.dir.secretPath())
		}
		if err != nil {
			return fmt.Errorf("generate the cluster secret: %w", err)
		}
	}
	d.secret, err = vault.LoadSecret(d.dir.secretPath())
	return err
}

func missing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// copyProgram copies the running binary to a stable path, for the members and the printed commands. `go run`
// deletes the original on exit.
func (d *dev) copyProgram() (err error) {
	executable, err := os.Executable()
	if err != nil {
		return err
	}
	if same, err := sameFile(executable, d.dir.programPath()); err != nil || same {
		return err
	}

	if err := os.MkdirAll(d.dir.binPath(), 0o700); err != nil {
		return err
	}
	src, err := os.Open(executable)
	if err != nil {
		return err
	}
	defer src.Close() //nolint:errcheck // only read

	// A rename, not a write into the file: an old copy may still run.
	tmp := d.dir.programPath() + ".new"
	dst, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o700)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	if err = errors.Join(err, dst.Close()); err != nil {
		return errors.Join(err, os.Remove(tmp))
	}
	return os.Rename(tmp, d.dir.programPath())
}

func sameFile(a, b string) (bool, error) {
	infoA, err := os.Stat(a)
	if err != nil {
		return false, err
	}
	infoB, err := os.Stat(b)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(infoA, infoB), err
}
