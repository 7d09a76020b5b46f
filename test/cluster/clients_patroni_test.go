//go:build interop

package cluster_test

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// databaseTimeout allows PostgreSQL to start, replicate or fail over on a busy machine.
const databaseTimeout = 2 * time.Minute

var patroniAll = flag.Bool("patroni", false, "TestPatroni_failover has all scenarios, not only the first")

// patroniFixture is Patroni on three members, with a certificate that names the user patroni.
type patroniFixture struct {
	*group
	*databases
	authEnabled bool // whether authentication is enabled
}

func (b *patroniFixture) admin(line ...string) {
	b.group.T.Helper()
	b.Members[0].Run(conclave, line...)
}

func newPatroniFixture(t *testing.T, enabled bool) *patroniFixture {
	t.Helper()
	b := &patroniFixture{group: start(t, 3, true), authEnabled: enabled}
	for _, line := range []string{
		"role add databases", "role grant-permission databases --prefix readwrite /service/",
		"user add patroni --no-password", "user grant-role patroni databases",
	} {
		b.admin(strings.Fields(line)...)
	}
	if !enabled {
		b.admin("auth", "disable")
	}

	dir := filepath.Join(b.group.Dir, "patroni")
	mustRun(t, b.group.Dir, conclave, "cert", "issue", "--profile", "client", "--cn", "patroni",
		"--cluster-secret-file", b.Secret, "--data-dir", b.Members[0].DataDir, "--out", dir)

	var hosts []string
	for _, m := range b.Members {
		hosts = append(hosts, m.IP+":"+m.ClientPort)
	}
	b.databases = startDatabases(t,
		fmt.Sprintf(`etcd3: {hosts: "%s", protocol: https, cacert: DIR/ca.pem, cert: DIR/patroni.pem, key: DIR/patroni-key.pem}`, strings.Join(hosts, ",")),
		filepath.Join(dir, "ca.pem"), filepath.Join(dir, "patroni.pem"), filepath.Join(dir, "patroni-key.pem"))
	return b
}

// Patroni watches the cluster through the JSON gateway. It must still fail over after events that cancel its
// watch.
func TestPatroni_failover(t *testing.T) {
	t.Parallel()
	scenarios := []struct {
		name    string
		enabled bool
		disturb func(*patroniFixture)
	}{
		{"rightRevokedAndGranted", true, (*patroniFixture).revokeAndGrant},
		{"authEnabled", false, func(b *patroniFixture) { b.admin("auth", "enable") }},
		{"memberLost", true, (*patroniFixture).loseMember},
		{"quorumLostAndBack", true, (*patroniFixture).loseQuorum},
	}
	if !*patroniAll {
		scenarios = scenarios[:1]
	}

	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			b := newPatroniFixture(t, s.enabled)
			primary := b.awaitPrimary(databaseTimeout, "a first primary")
			b.awaitReplica(primary)

			s.disturb(b)
			primary = b.awaitPrimary(databaseTimeout, "a primary after the disturbance")
			other := b.awaitReplica(primary)

			primary.kill()
			if next := b.awaitPrimary(databaseTimeout, "the other server to take over"); next != other {
				t.Errorf("%s is the primary, not %s", next.name, other.name)
			}
		})
	}
}

// revokeAndGrant revokes Patroni's permission, and grants it again once all members have applied the revocation.
func (b *patroniFixture) revokeAndGrant() {
	b.admin("role", "revoke-permission", "databases", "--prefix", "/service/")
	for _, m := range b.Members {
		if out, err := m.Ctl(conclave, "role", "get", "databases"); err != nil || strings.Contains(out, "/service/") {
			b.group.T.Fatal(out, err)
		}
	}
	b.admin("role", "grant-permission", "databases", "--prefix", "readwrite", "/service/")
}

func (b *patroniFixture) loseMember() {
	b.Members[1].Proc.Kill()
}

func (b *patroniFixture) loseQuorum() {
	b.Members[1].Proc.Kill()
	b.Members[2].Proc.Kill()

	testkit.UntilNoError(b.group.T, databaseTimeout, "the primary to step down", func() error {
		for _, n := range b.nodes {
			state, err := n.sql("select pg_is_in_recovery()")
			if err != nil {
				return err
			}
			if state != "t" {
				return fmt.Errorf("%s still accepts writes", n.name)
			}
		}
		return nil
	})

	b.Members[1].Launch()
	b.Members[2].Launch()
	b.Members[1].AwaitReady()
	b.Members[2].AwaitReady()
}
