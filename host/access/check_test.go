package access

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

// createMemberFiles creates a member's files in a new working directory. Their group may use all of them.
func createMemberFiles(t *testing.T) config.Config {
	t.Helper()
	t.Chdir(t.TempDir())

	for _, path := range []string{"data/member/snap/db", "data/member/snap/db.old", "data/member/identity.json", "wal/1.wal", "log/other", "private/key", "host.key"} {
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, nil, 0o600))
	}
	testkit.Must(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, _ error) error { return os.Chmod(path, 0o770) }))
	testkit.Must(t, os.Symlink("private/key", "key"))

	c := config.NewConfig()
	c.DataDir = "data"
	c.WalDir = "wal"
	c.AuditLog = "log/audit"
	c.HostKeyFile = "host.key"
	c.PeerTLS.KeyFile = "key"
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
			c := createMemberFiles(t)
			testkit.Must(t, os.Chmod(tt.path, tt.mode))
			info, err := os.Stat(tt.path)
			testkit.Must(t, err)
			uid, gid := ownerOf(info)

			u := User{uid: uid + 1, groups: []int{gid}}
			err = cmp.Or(u.Check(c), u.CheckAuditLog(c.AuditLog))
			if tt.flag == "" {
				testkit.Must(t, err)
				return
			}

			if !problem.Is(err, denied) || !strings.HasPrefix(err.Error(), "--"+tt.flag) || !strings.Contains(err.Error(), tt.path+" belongs to") {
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

	c := createMemberFiles(t)
	testkit.Must(t, os.Chmod(".", 0o711))
	if u, known := MemberUser(c); known {
		t.Errorf("root owns all files, but got %+v", u)
	}

	testkit.Must(t, os.Chown(c.HostKeyFile, 12345, 12345))
	u, _ := MemberUser(c)
	if err := u.Check(c); err == nil || !strings.Contains(err.Error(), "chown -R -- 12345 data") {
		t.Errorf("got %v", err)
	}
}

// A unit can give a stopped member the group of a file, so that denial is only a warning.
func TestCheck_groupOfAStoppedMember(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root")
	}

	c := createMemberFiles(t)
	testkit.Must(t, os.Chown("wal", 0, 54321))
	u := User{uid: 12345, groups: []int{0}, stopped: true}
	testhealth.Provoked(t, "file-may-be-denied", health.DirectoryUnusable.From(u.Check(c)))

	testkit.Must(t, os.Chmod("host.key", 0o600))
	if err := u.Check(c); !problem.Is(err, denied) {
		t.Errorf("the warning hides a certain denial: %v", err)
	}
}

func TestCheckConfigFile_unreadable(t *testing.T) {
	testkit.SkipUnlessLinux(t, "uses /etc/shadow as a file that only root can read")
	createMemberFiles(t)
	u := User{uid: os.Geteuid() + 12345}

	testkit.Must(t, u.CheckConfigFile(""))
	testkit.Must(t, u.CheckConfigFile("/etc/passwd"))
	if err := u.CheckConfigFile("/etc/shadow"); !problem.Is(err, denied) {
		t.Errorf("a file in /etc: %v", err)
	}
	testhealth.Provoked(t, "file-may-be-denied", health.SettingsInvalid.From(u.CheckConfigFile("private/key")))
}
