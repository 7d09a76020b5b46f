package testproc

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

// startDir is read early, because a test may change the working directory.
var startDir, _ = os.Getwd() // Repository reports the failure

// Repository returns the top directory of the repository, also in a nested module.
func Repository() (string, error) {
	for dir := startDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "conclave")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the working directory is not in conclave's repository")
}

// Binary returns the absolute path of the conclave binary under test: CONCLAVE_BINARY, or else a
// build of this checkout.
func Binary(t testing.TB) string {
	t.Helper()
	path, err := FindBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// FindBinary is Binary for callers without a testing.TB.
var FindBinary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("CONCLAVE_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	return Build("cmd/conclave", nil)
})

// Tool returns the absolute path of a program of another project, such as etcd or etcdctl.
func Tool(t testing.TB, name string) string {
	t.Helper()
	top, err := Repository()
	path := filepath.Join(top, "bin", "interop", name)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Fatalf("%v; build it with: make interop-programs", err)
	}
	return path
}

// Build builds the program in a directory of the repository, with GOFLAGS, further variables and further
// flags. It returns the path of the binary, which is alone in a directory below bin/test that all users
// may read. The same arguments give the same path, so go build links only if the source has changed.
func Build(program string, env []string, flags ...string) (string, error) {
	top, err := Repository()
	if err != nil {
		return "", err
	}

	settings := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", program, os.Getenv("GOFLAGS"), env, flags))
	dir := filepath.Join(top, "bin", "test", fmt.Sprintf("%x", settings[:6]))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}

	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir, err)
	}

	built := dir + ".out"
	path := filepath.Join(dir, filepath.Base(program))
	cmd := exec.Command("go", append([]string{"build", "-o", built}, flags...)...)
	cmd.Dir = filepath.Join(top, program)
	cmd.Env = append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", program, err, out)
	}

	// go build deletes its output before it writes a new one. Other tests may start the binary at that
	// moment, so they get a hard link, which is replaced atomically.
	link := dir + ".link"
	os.Remove(link) // Rename leaves it behind if both names are the same file
	if err := os.Link(built, link); err != nil {
		return "", err
	}
	return path, os.Rename(link, path)
}
