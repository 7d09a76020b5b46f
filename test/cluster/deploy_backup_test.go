//go:build interop

package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// nightlyBackup runs the timer's script with the mounts of its unit: the data directory is read-only, except for
// ReadWritePaths.
const nightlyBackup = `
relocate() { sed "s|/etc/conclave/cluster.secret|$SECRET|g; s|/etc/conclave|$OUT|g; s|/var/lib/conclave|$DATA|g" "$1"; }
cd ../../deploy/systemd
mount --bind "$DATA" "$DATA"
for path in $(relocate conclave-backup.service | sed -n 's/^ReadWritePaths=-//p'); do mount --bind "$path" "$path"; done
mount -o remount,bind,ro "$DATA"
sh -c "$(relocate backup)" backup "$OUT" 14
`

// After a revocation of root, only recorded certificates of root are valid.
func TestBackupTimer_afterRootWasRevoked(t *testing.T) {
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
	m := c.Members[0]
	out := t.TempDir()
	root := clientWith(t, c.ClientTLS("root"), m.ClientURL)

	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(root.UserAdd(t.Context(), "root", "password"))
	check(root.UserGrantRole(t.Context(), "root", "root"))
	check(root.AuthEnable(t.Context()))
	testkit.UntilNoError(t, time.Minute, "the revocation", func() error {
		return errorOf(conclavepb.NewPKIClient(root.ActiveConnection()).Revoke(t.Context(), &conclavepb.RevokeRequest{User: "root"}))
	})

	cmd := exec.CommandContext(t.Context(), requireProgram(t, "unshare"), "-m", "sh", "-ec", nightlyBackup)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(conclave)+":"+os.Getenv("PATH"), "CONCLAVE_ENDPOINTS="+m.ClientURL,
		"CONCLAVE_DIAL_TIMEOUT=30s", "SECRET="+m.Config().ClusterSecretFile, "DATA="+m.Dir, "OUT="+out)
	log, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(log), "Warning") {
		t.Fatalf("%v\n%s", err, log)
	}

	facts := mustRun(t, "", conclave, "--data-dir", t.TempDir(), "--restore-from", out, "--restore-copy", "--restore-dry-run")
	if !strings.Contains(facts, "Target: the snapshot") {
		t.Errorf("the dry run of a restore: %s", facts)
	}
}
