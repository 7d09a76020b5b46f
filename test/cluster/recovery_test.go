//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// recoveryCases has a procedure for each combination of losses, with the sizes of the clusters that it starts with.
// A secret is stale after a rotation or an eviction.
var recoveryCases = map[string]struct {
	sizes []int
	run   func(*site)
}{
	// Lost: all client certificates. Available: a disk and its host key.
	"client-certificates": {[]int{1}, lostClientCertificates},
	// Lost: the cluster secret. Available: a quorum, host keys.
	"secret": {[]int{1}, lostSecret},
	// Lost: a host key. Available: that host's disk, the current secret.
	"host-key": {[]int{1}, lostHostKey},
	// Lost: the backup key. Available: a quorum.
	"backup-key": {[]int{1}, lostBackupKey},
	// Lost: a minority of disks. Available: a quorum, the current secret.
	"one-disk": {[]int{3}, lostOneDisk},
	// Lost: a minority of hosts. Available: a quorum, a stale secret or none.
	"one-host": {[]int{3}, lostOneHost},
	// Lost: a majority of disks, permanently. Available: one disk and its host key; the secret may be stale.
	"quorum": {[]int{3}, lostQuorum},
	// Lost: all hosts and the secret. Available: one disk, the recovery key.
	"quorum-and-keys": {[]int{2}, lostQuorumAndKeys},
	// Lost: all disks. Available: a backup (and its backup key), its secret.
	"all-disks": {[]int{1}, lostAllDisks},
	// Lost: all disks. Available: a backup, the host keys; the secret may be stale.
	"all-disks-stale-secret": {[]int{3}, lostAllDisksWithStaleSecret},
	// Lost: all hosts and the secret. Available: a backup, the recovery key.
	"all-hosts": {[]int{1, 3}, lostAllHosts},
	// Lost: all hosts, the secret and the recovery key. Available: a backup.
	"all-keys": {[]int{1}, lostAllKeys},
	// Lost: all disks. Available: a backup, a key, a newer revocation list.
	"all-disks-crl": {[]int{1}, lostAllDisksWithCRL},
	// Lost: nothing, but the data is wrong. Available: an earlier backup, one disk, the current secret or the host keys.
	"wrong-data": {[]int{3}, wrongData},
	// Lost: all disks, after a host was evicted. Available: any backup, a secret from after the eviction.
	"after-eviction": {[]int{4}, lostAllDisksAfterEviction},
	// Lost: all disks and the backup key. Available: encrypted backups.
	"no-backup-key": {[]int{1}, lostDisksAndBackupKey},
}

func TestRecovery_rows(t *testing.T) {
	t.Parallel()
	for name, tc := range recoveryCases {
		for _, n := range tc.sizes {
			t.Run(fmt.Sprintf("%s/%d", name, n), func(t *testing.T) {
				t.Parallel()
				tc.run(newSite(t, n))
			})
		}
	}
}

func lostClientCertificates(s *site) {
	s.issue("root", "--host-key-file", hostKeyOf(s.Members[0]))
	s.awaitAccess("root")
}

func lostSecret(s *site) {
	m := s.Members[0]
	flags := []string{"--cluster-secret-file", secretOf(m)}
	secret := s.rotateSecret()
	s.awaitDiagnosis(flags, "failed", "cluster-secret", "is stale")
	s.installSecret(m, secret)
	s.awaitDiagnosis(flags, "ok", "cluster-secret", "current")
	s.retry("root", "user", "add", "alice", "--no-password", "--role", "root")
	s.issue("alice", flags...)
	s.awaitAccess("alice")
}

func lostHostKey(s *site) {
	m := s.Members[0]
	m.Proc.Kill()
	s.check(os.Remove(hostKeyOf(m)))
	s.awaitDiagnosis(nil, "failed", "cluster-secret", "cannot renew")
	s.boot(m, "--cluster-secret-file", secretOf(m))
	s.awaitHostKeys()
	s.awaitAccess("root")
}

// encryptedBackup restarts the first member with a new backup key, and waits for a backup that this key decrypts.
func (s *site) encryptedBackup(keyFile string) {
	s.T.Helper()
	public := regexp.MustCompile(`age1\w+`).FindString(s.run("snapshot", "keygen", "--out", keyFile))
	s.Members[0].Proc.Stop()
	s.boot(s.Members[0], "--backup-to", s.path("backups"), "--backup-encrypt-to", public)
	testkit.UntilNoError(s.T, serveTimeout, "a backup for "+keyFile, func() error {
		_, err := s.try("snapshot", "status", "backups", "--decrypt-key-file", keyFile)
		return err
	})
}

func lostBackupKey(s *site) {
	s.encryptedBackup("lost.key")
	s.encryptedBackup("backup.key")
	wantContains(s.T, "the new backup", s.run("snapshot", "get", "backups", "k", "--decrypt-key-file", "backup.key"), "k\nv\n")
}

func lostOneDisk(s *site) {
	m := s.Members[2]
	s.loseDisks(m)
	s.retry("root", "member", "readmit", m.Name)
	s.boot(m, "--initial-cluster-state", "existing", "--cluster-secret-file", secretOf(m))
	s.awaitAccess("root")
}

func lostOneHost(s *site) {
	m := s.Members[2]
	s.rotateSecret()
	s.loseDisks(m)
	s.loseKeys(m)

	id := regexp.MustCompile(`(?m)^(\w+), started, m3,`).FindStringSubmatch(s.retry("root", "member", "list"))[1]
	s.retry("root", "member", "remove", id)
	s.retry("root", "member", "add", m.Name, "--peer-urls", m.PeerURL(), "--join-token", "m3.token")
	s.boot(m, "--join-token-file", s.path("m3.token"), "--join", s.Members[0].PeerURL())
	s.awaitAccess("root")
}

func lostQuorum(s *site) {
	m := s.Members[0]
	stale := []string{"--cluster-secret-file", secretOf(m)}
	s.rotateSecret()
	s.loseDisks(s.Members[1:]...)
	s.awaitDiagnosis(stale, "failed", "leader", "permanently lost")

	m.Proc.Stop()
	s.awaitDiagnosis(stale, "failed", "service", "conclave recover")
	wantContains(s.T, "recover", s.run("recover", "--data-dir", m.DataDir, "--yes"), "evocations")
	s.Members = s.Members[:1]
	s.boot(m, stale...)
	s.awaitAccess("root")
}

func lostQuorumAndKeys(s *site) {
	m := s.Members[0]
	m.Proc.Kill()
	s.loseDisks(s.Members[1:]...)
	s.loseKeys(s.Members...)
	s.run("recover", "--data-dir", m.DataDir, "--yes")
	s.Members = s.Members[:1]
	s.boot(m, "--recovery-key-file", s.path("recovery.key"))
	s.awaitAccess("root")
	s.awaitHostKeys()
}

// The secret was rotated after the backup, so the restore makes the old one valid again.
func lostAllDisks(s *site) {
	m := s.Members[0]
	old := []string{"--cluster-secret-file", secretOf(m)}
	s.encryptedBackup("backup.key")
	testkit.Must(s.T, os.CopyFS(s.path("earlier-backups"), os.DirFS(s.path("backups")))) // the rotation adds a newer one
	s.rotateSecret()
	testkit.UntilNoError(s.T, serveTimeout, "a record of the rotation", func() error { return checkFileContains(hostKeyOf(m), "#replaced-key ") })

	s.loseDisks(m)
	s.awaitDiagnosis(old, "failed", "service", "docs/recovery.md")
	wantContains(s.T, "restore", s.restore("earlier-backups", "--keep-cas", "--decrypt-key-file", "backup.key"), "undoes all revocations", "--revocations-from")
	s.awaitDiagnosis(old, "failed", "cluster-secret", "valid again")

	s.loseKeys(m)
	s.wantStartFailure([]string{"--cluster-secret-file", s.path("new.secret")}, "not encrypted to --cluster-secret-file", "--recovery-key-file with the public key")
	s.boot(m, "--cluster-secret-file", s.Secret)
	s.awaitAccess("root")
}

func lostAllDisksWithStaleSecret(s *site) {
	s.rotateSecret()
	s.backup()
	s.loseDisks(s.Members...)
	s.restore("backup.db", "--keep-cas")
	s.bootAll("--cluster-secret-file", s.Secret)
	s.awaitAccess("root")
	s.awaitHostKeys()
}

func lostAllHosts(s *site) {
	s.backup()
	s.loseDisks(s.Members...)
	s.loseKeys(s.Members...)
	s.restore("backup.db", "--keep-cas")
	s.wantStartFailure(nil, "no cluster secret, host key or recovery key")
	s.wantStartFailure([]string{"--cluster-secret-file", s.path("lost.secret")}, "a new secret cannot replace it", "--cluster-secret-file=")

	s.bootAll("--recovery-key-file", s.path("recovery.key"))
	s.awaitAccess("root")
	s.awaitHostKeys()

	s.Kill()
	s.bootAll()
	s.awaitAccess("root")

	s.retry("root", "user", "add", "alice", "--no-password", "--role", "root")
	s.issue("alice", "--recovery-key-file", "recovery.key")
	s.awaitAccess("alice")
	s.rotateSecret()
}

func lostAllKeys(s *site) {
	s.retry("root", "cert", "issue", "--profile", "client", "--cn", "alice", "--out", "alice")
	s.backup()
	s.loseDisks(s.Members...)
	s.loseKeys(s.Members...)

	s.run("cluster-secret", "new", "--out", "new.secret")
	wantContains(s.T, "restore", s.restore("backup.db"), "alice")
	s.bootAll("--cluster-secret-file", s.path("new.secret"))
	s.issue("root", "--cluster-secret-file", "new.secret")
	s.awaitAccess("root")
	s.wantRejected("alice")
}

// alice is in the backup's inventory, and bob is not.
func lostAllDisksWithCRL(s *site) {
	s.retry("root", "cert", "issue", "--profile", "client", "--cn", "alice", "--out", "alice")
	s.backup()

	s.retry("root", "cert", "issue", "--profile", "client", "--cn", "bob", "--out", "bob")
	s.retry("root", "cert", "revoke", "alice/alice.pem")
	s.retry("root", "cert", "revoke", "--user", "bob")
	writeFile(s.T, s.path("good.crl"), s.retry("root", "cert", "crl"))

	s.retry("root", "cert", "ca", "rotate")
	testkit.UntilNoError(s.T, serveTimeout, "a list of the new CA", func() error {
		lists := s.retry("root", "cert", "crl")
		writeFile(s.T, s.path("rotated.crl"), lists)
		if n := strings.Count(lists, "BEGIN"); n != 4 {
			return fmt.Errorf("%d lists", n)
		}
		return nil
	})

	s.loseDisks(s.Members...)
	s.wantRestoreFailure("backup.db", "not signed by a CA of the snapshot", "--keep-cas", "--crl-file", "rotated.crl")
	s.wantRestoreFailure("backup.db", "not a certificate revocation list", "--keep-cas", "--crl-file", "root/ca.pem")
	s.wantRestoreFailure("backup.db", "requires --keep-cas", "--crl-file", "good.crl")

	wantContains(s.T, "restore", s.restore("backup.db", "--keep-cas", "--crl-file", "good.crl"), "added: 2", "are undone")
	s.bootAll()
	s.awaitAccess("root")
	s.wantRejected("alice")
	s.wantRejected("bob")
}

// The backup is from before a revocation and an eviction. The member was killed, so they may be
// in its log only.
func wrongData(s *site) {
	s.retry("root", "cert", "issue", "--profile", "client", "--cn", "alice", "--out", "alice")
	s.retry("root", "snapshot", "save", "older.db")
	s.retry("root", "user", "add", "bob:leaked")
	s.backup()

	s.retry("root", "put", "k", "wrong")
	s.retry("root", "user", "delete", "bob")
	s.evictLast()
	s.retry("root", "snapshot", "save", "newer.db")
	s.retry("root", "cert", "revoke", "--user", "alice")

	s.Members[0].Proc.Kill()
	_, err := s.try("reset", "--data-dir", s.Members[0].DataDir, "--yes")
	s.check(err)
	s.check(os.Rename(filepath.Join(s.Members[0].DataDir, "before-reset-1"), s.path("aside")))
	s.loseDisks(s.Members...)

	s.wantRestoreFailure("backup.db", "not newer than the snapshot", "--keep-cas", "--revocations-from", "older.db")
	s.wantRestoreFailure("newer.db", "not newer than the snapshot", "--keep-cas", "--revocations-from", "backup.db")
	s.restore("backup.db", "--keep-cas")
	s.wantStartFailure(nil, "from before an eviction", "--revocations-from")
	s.loseDisks(s.Members...)

	s.restore("backup.db", "--keep-cas", "--revocations-from", "aside")
	s.bootAll()
	s.awaitAccess("root")
	s.wantRejected("alice")
	if users := s.retry("root", "user", "list"); strings.Contains(users, "bob") {
		s.T.Errorf("the deleted user is back: %s", users)
	}
	s.awaitDiagnosis(nil, "failed", "evicted-cas", " cert ca retire")
}

func lostAllDisksAfterEviction(s *site) {
	s.evictLast()
	s.awaitDiagnosis([]string{"--cluster-secret-file", s.Secret}, "failed", "cluster-secret", "has had no secret")
	secret := s.rotateSecret()
	s.backup()

	s.loseDisks(s.Members...)
	s.restore("backup.db")
	s.wantStartFailure([]string{"--cluster-secret-file", s.Secret}, "an evicted host has this secret", "cluster-secret rotate")
	s.bootAll("--cluster-secret-file", secret)
	s.issue("root", "--cluster-secret-file", secret)
	s.awaitAccess("root")

	s.awaitHostKeys()
	s.Members[0].Proc.Kill()
	s.boot(s.Members[0])
	s.awaitAccess("root")
}

func lostDisksAndBackupKey(s *site) {
	s.encryptedBackup("backup.key")
	s.loseDisks(s.Members...)
	s.wantRestoreFailure("backups", "is encrypted")
}

// wantRestoreFailure checks that a restore fails for the given reason, and leaves no directory.
func (s *site) wantRestoreFailure(backup, reason string, flags ...string) {
	s.T.Helper()
	m := s.Members[0]
	out, err := s.try(s.restoreArgs(m, backup, flags...)...)
	if leftovers, _ := os.ReadDir(m.DataDir); err == nil || len(leftovers) > 0 {
		s.T.Fatalf("restore %v: error %v, files %v", flags, err, leftovers)
	}
	wantContains(s.T, "the error", out, reason)
}

func checkFileContains(path, part string) error {
	text, err := os.ReadFile(path)
	if err == nil && !strings.Contains(string(text), part) {
		err = fmt.Errorf("%s lacks %q", path, part)
	}
	return err
}
