//go:build interop

package cluster_test

import (
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Certificates of a released version stay valid through an upgrade and the revocation of another
// user. From 0.2.0, a late report is also rejected while released members are in the cluster.
func TestReleased_certificatesAndRevocations(t *testing.T) {
	t.Parallel()
	released.Each(t, func(t *testing.T, r released.Release) {
		old := r.Binary(t)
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
			if r.Level >= 4 {
				issue(old, user, user+"-before")
			} else { // 0.1.0 cannot read the CAs of an upgraded directory
				issue(conclave, user, user+"-before")
			}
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
		if r.Level >= 4 {
			lateReport("mallory")
			g.Members[1].AwaitReady() // the released member has applied all of it
		}

		for _, m := range g.Members[1:] {
			m.Proc.Stop()
			m.Launch()
			m.AwaitReady()
		}
		works("alice", "alice")
		awaitUpgradedMembers(first, r)

		rule := []string{"login-rule", "set", "ci", "sub=ci", "--user", "alice", "--issuer", "https://127.0.0.1:1", "--audience", "conclave"}
		users := writeFile(t, filepath.Join(g.Dir, "users.yaml"), "version: 1\nauthentication: off\nusers: [{name: alice, certificate: true}]\n"+
			"login-rules: [{name: ci, claims: {sub: ci}, user: alice, issuer: 'https://127.0.0.1:1', audience: conclave}]\n")
		if r.Level < ledger.LoginLevel {
			for _, args := range [][]string{rule, {"apply", "-f", users}} {
				out, _ := first.Ctl(conclave, args...)
				wantContains(t, args[0]+" below feature level 7", out, "Error: ", "upgrade finish")
			}
		}

		first.Retry("level", conclave, "upgrade", "finish")
		first.Retry("set login rule", conclave, "apply", "-f", users)
		lateReport("trudy")
		works("alice", "alice")
	})
}
