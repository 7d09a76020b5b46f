//go:build interop

package cluster_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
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
		first, last := g.Members[0], g.Members[2]
		issue := func(program, user, dir string) {
			t.Helper()
			testkit.UntilNoError(t, serveTimeout, "a certificate of "+user, func() error {
				_, err := output(g.Dir, "", program, "cert", "issue", "--profile", "client", "--cn", user, "--cluster-secret-file", g.Secret, "--data-dir", last.DataDir, "--out", dir)
				return err
			})
		}
		put := func(user, dir string) error {
			_, err := output(g.Dir, "", conclave, "--endpoints", first.ClientURL(), "--cacert", filepath.Join(dir, "ca.pem"),
				"--cert", filepath.Join(dir, user+".pem"), "--key", filepath.Join(dir, user+"-key.pem"), "put", "a", "b")
			return err
		}
		works := func(user, dir string) {
			t.Helper()
			testkit.UntilNoError(t, serveTimeout, "a write with "+dir, func() error { return put(user, dir) })
		}
		says := func(want string, args ...string) {
			t.Helper()
			testkit.UntilNoError(t, serveTimeout, want, func() error {
				out, err := first.Ctl(conclave, args...)
				if err == nil && !strings.Contains(out, want) {
					err = fmt.Errorf("%s", out)
				}
				return err
			})
		}
		lateReport := func(user string) {
			t.Helper()
			last.Proc.Stop()
			if r.Level >= 4 {
				issue(old, user, user+"-before")
			} else { // 0.1.0 cannot read the CAs of an upgraded directory
				issue(conclave, user, user+"-before")
			}
			works(user, user+"-before")
			says("so far are revoked", "cert", "revoke", "--user", user)
			last.Launch()
			last.AwaitReady()
			says("client, "+user+",", "cert", "list")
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
		says("all members support", "upgrade", "status")
		says("level", "upgrade", "finish")
		lateReport("trudy")
		works("alice", "alice")
	})
}
