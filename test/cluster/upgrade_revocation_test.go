//go:build interop

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Certificates of a released version stay valid through an upgrade and the revocation of another
// user. A late report is also rejected while released members are in the cluster.
func TestReleased_certificatesAndRevocations(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	g := newGroup(t, 3, true)
	g.Program = old
	g.Launch()
	g.AwaitReady()
	g.Program = conclave
	first := g.Members[0]
	last := g.Members[2]

	issue := func(program, user, dir string) {
		t.Helper()
		testproc.Retry(t, g.Dir, "", program, "cert", "issue", "--profile", "client", "--cn", user, "--cluster-secret-file", g.Secret, "--data-dir", last.DataDir, "--out", dir)
	}
	put := func(user, dir string) error {
		_, err := tryRun(g.Dir, "", conclave, "--endpoints", first.ClientURL(), "--cacert", filepath.Join(dir, "ca.pem"),
			"--cert", filepath.Join(dir, user+".pem"), "--key", filepath.Join(dir, user+"-key.pem"), "put", "a", "b")
		return err
	}
	works := func(user, dir string) {
		t.Helper()
		testkit.UntilNoError(t, serveTimeout, "a write with "+dir, func() error { return put(user, dir) })
	}

	// lateReport issues a certificate offline on a stopped member, and revokes its user meanwhile. The certificate
	// must stay revoked when that member restarts and reports it.
	lateReport := func(user string) {
		t.Helper()
		last.Proc.Stop()
		issue(old, user, user+"-before")
		works(user, user+"-before")
		first.Retry("so far are revoked", conclave, "cert", "revoke", "--user", user)
		last.Launch()
		last.AwaitReady()
		first.Retry("client, "+user+",", conclave, "cert", "list")
		if err := put(user, user+"-before"); err == nil {
			t.Errorf("the certificate of %s is valid again", user)
		}
		issue(conclave, user, user+"-after")
		works(user, user+"-after")
	}

	issue(old, "alice", "alice")
	first.Proc.Stop()
	first.Launch()
	first.AwaitReady()
	lateReport("mallory")
	g.Members[1].AwaitReady() // the released member has applied all of it

	for _, m := range g.Members[1:] {
		m.Proc.Stop()
		m.Launch()
		m.AwaitReady()
	}
	works("alice", "alice")
	awaitUpgradedMembers(first)

	first.Retry("level", conclave, "upgrade", "finish")
	lateReport("trudy")
	works("alice", "alice")
}

// Until `upgrade finish`, an administrator's join token has no field that a released member would reject.
func TestReleased_joinTokenOfAnUpgradedMember(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	g := newGroup(t, 3, true)
	g.Program = old
	g.Launch()
	g.AwaitReady()
	upgraded := g.Members[0]
	for _, line := range []string{"user add root --no-password", "role add root", "user grant-role root root", "auth enable"} {
		upgraded.Run(old, strings.Fields(line)...)
	}

	g.Program = conclave
	upgraded.Proc.Stop()
	upgraded.Launch()
	upgraded.AwaitReady()
	upgraded.Run(conclave, "join-token", "create", "--user", "alice", "--out", "alice.token")

	for _, m := range g.Members[1:] {
		m.Retry("alice", old, "join-token", "list")
	}
	mustRun(t, g.Dir, conclave, "cert", "request", "--join-token-file", "alice.token", "--out", "alice")
}
