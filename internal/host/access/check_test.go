package access

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// layOut creates a member's files in a new working directory. Their group may use all of them.
func layOut(t *testing.T) config.Config {
	t.Helper()
	t.Chdir(t.TempDir())

	for _, path := range []string{"data/member/snap/db", "data/member/snap/db.old", "data/member/identity.json", "wal/1.wal", "log/other", "private/key", "host.key"} {
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, nil, 0o600))
	}
	must(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, _ error) error { return os.Chmod(path, 0o770) }))
	must(t, os.Symlink("private/key", "key"))

	c := config.NewConfig()
	c.DataDir = "data"
	c.WalDir = "wal"
	c.AuditLog = "log/audit"
	c.HostKeyFile = "host.key"
	c.PeerTLS.KeyFile = "key"
	c.LogOutputs = []string{"stderr", "/dev/stdout"}
	return c
}

func TestCheck_modes(t *testing.T) {
	for _, tt := range []struct {
		path string
		mode fs.FileMode
		flag string // "": the start succeeds
	}{
		{".", 0o710, ""},
		{"data/member/snap/db.old", 0o600, ""},
		{"private/key", 0o640, ""},
		{"data", 0o750, "data-dir"},
		{"data/member/snap/db", 0o640, "data-dir"},
		{"data/member/identity.json", 0o604, "data-dir"},
		{"wal/1.wal", 0o640, "wal-dir"},
		{"log", 0o755, "audit-log"},
		{"host.key", 0o600, "host-key-file"},
		{"private", 0o700, "peer-key-file"},
	} {
		t.Run(tt.path, func(t *testing.T) {
			c := layOut(t)
			must(t, os.Chmod(tt.path, tt.mode))
			info, err := os.Stat(tt.path)
			must(t, err)
			uid, gid := ownerOf(info)

			err = User{uid: uid + 1, groups: []int{gid}}.Check(c)
			if tt.flag == "" {
				must(t, err)
				return
			}

			if !problem.Is(err, Denied) || !strings.HasPrefix(err.Error(), "--"+tt.flag) || !strings.Contains(err.Error(), tt.path+" belongs to") {
				t.Fatalf("got %v", err)
			}
			if strings.Contains(err.Error(), "chown") && !strings.HasSuffix(tt.flag, "-dir") {
				t.Errorf("the advice changes the owner of a path that may be shared: %v", err)
			}
		})
	}
}

func TestMemberUser_dataCopiedByRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root")
	}

	c := layOut(t)
	must(t, os.Chmod(".", 0o711))
	if u, known := MemberUser(c); known {
		t.Errorf("root owns all files, but got %+v", u)
	}

	must(t, os.Chown(c.HostKeyFile, 12345, 12345))
	u, _ := MemberUser(c)
	if err := u.Check(c); err == nil || !strings.Contains(err.Error(), "chown -R -- 12345 data") {
		t.Errorf("got %v", err)
	}
}
