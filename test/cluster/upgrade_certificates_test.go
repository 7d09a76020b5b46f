//go:build interop

package cluster_test

import (
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

func loadAlice(dir string) (tls.Certificate, error) {
	return tls.LoadX509KeyPair(filepath.Join(dir, "alice.pem"), filepath.Join(dir, "alice-key.pem"))
}

// A certificate that its CA's expiry has shortened gets the requested lifetime from the next CA.
func TestReleased_shortenedLifetimeIsRestored(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	dir := t.TempDir()
	wantDaysLeft := func(days int) {
		t.Helper()
		pair, err := loadAlice(dir)
		testkit.Must(t, err)
		const day = 24 * time.Hour
		if left := time.Until(pair.Leaf.NotAfter).Round(day); left != time.Duration(days)*day {
			t.Fatalf("the certificate is valid for %v, want %d days", left, days)
		}
	}

	testproc.Run(t, dir, old, "cert", "ca", "init", "--dir", "short", "--lifetime", "30d")
	testproc.Run(t, dir, old, "cert", "issue", "alice", "--ca-dir", "short", "--lifetime", "77d", "--out", ".")
	wantDaysLeft(30)

	testproc.Run(t, dir, conclave, "cert", "ca", "init", "--dir", "long")
	testproc.Run(t, dir, conclave, "cert", "renew", "alice.pem", "--ca-dir", "long", "--force")
	wantDaysLeft(77)
}

// A release is killed when it has replaced the key, but not the certificate.
func TestReleased_interruptedRenewalIsFinished(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("strace"); err != nil {
		testkit.SkipHost(t, "needs strace, to kill a process between two renames")
	}

	old := released.Latest.Binary(t)
	dir := t.TempDir()
	testproc.Run(t, dir, old, "cert", "ca", "init", "--dir", "ca")
	testproc.Run(t, dir, old, "cert", "issue", "alice", "--ca-dir", "ca", "--out", ".")

	certFile := filepath.Join(dir, "alice.pem")
	out, _ := testproc.Try(dir, "", "strace", "--follow-forks", "--trace-path", certFile, "--inject=/^rename:error=EIO:signal=KILL",
		old, "cert", "renew", certFile, "--ca-dir", "ca", "--force")
	if _, err := loadAlice(dir); err == nil {
		t.Fatalf("the renewal was not interrupted between the key and the certificate:\n%s", out)
	}

	testproc.Run(t, dir, conclave, "cert", "renew", certFile, "--ca-dir", "ca", "--then", "touch reloaded")
	_, err := loadAlice(dir)
	testkit.Must(t, err)
	_, err = os.Stat(filepath.Join(dir, "reloaded"))
	testkit.Must(t, err)
	for _, file := range []string{certFile, filepath.Join(dir, "alice-key.pem")} {
		if left := durable.Leftovers(file); len(left) > 0 {
			t.Errorf("the temporary files %q remain", left)
		}
	}
}
