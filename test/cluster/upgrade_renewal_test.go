//go:build interop

package cluster_test

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

// A renewal with the directory of a released member works, and does not revive a revoked certificate.
func TestReleased_confirmsRenewals(t *testing.T) {
	t.Parallel()
	confirmsRenewals(t, released.Latest.Binary(t))
}

func TestRenewed_onlyWithQuorum(t *testing.T) {
	t.Parallel()
	confirmsRenewals(t, conclave)
}

func confirmsRenewals(t *testing.T, program string) {
	g := newGroup(t, 3, true)
	g.Program = program
	g.Launch()
	g.AwaitReady()
	first := g.Members[0]
	last := g.Members[2]

	renewCommand := func(user string) []string {
		return []string{conclave, "cert", "renew", "--force", user + "/" + user + ".pem", "--cluster-secret-file", g.Secret, "--data-dir", last.DataDir}
	}
	expectRenewed := func(user string) {
		t.Helper()
		testproc.Retry(t, g.Dir, "renewed", renewCommand(user)...)
	}
	expectRefused := func(user, reason string) {
		t.Helper()
		out, _ := tryRun(g.Dir, "", renewCommand(user)...)
		wantContains(t, "the renewal of "+user, out, "Error: cannot renew", reason)
	}

	first.Run(conclave, "user", "add", "alice", "--no-password")
	first.Run(conclave, "user", "grant-role", "alice", "root")
	for _, user := range []string{"alice", "bob", "mallory"} {
		first.Retry("wrote", conclave, "cert", "issue", user, "--out", user)
	}
	expectRenewed("alice")
	last.Proc.Stop()
	expectRefused("alice", "no member with a quorum")

	first.Retry("revoked", conclave, "cert", "revoke", "mallory/mallory.pem")
	expectRefused("mallory", "no member with a quorum")
	last.Launch()
	last.AwaitReady()
	expectRefused("mallory", "the cluster rejects it")

	first.Retry("", conclave, "cert", "ca", "rotate")
	asAlice := []string{conclave, "--endpoints", last.ClientURL(), "--cacert", "alice/ca.pem", "--cert", "alice/alice.pem", "--key", "alice/alice-key.pem"}
	asAliceDo := func(args ...string) { testproc.Retry(t, g.Dir, "", slices.Concat(asAlice, args)...) }
	asAliceDo("cert", "renew", "--force", "alice/alice.pem")
	asAliceDo("cert", "ca", "retire", "--yes")
	expectRenewed("bob")
	expectRefused("mallory", "the cluster rejects it")

	asAliceDo("cert", "revoke", "--user", "root") // members then reject temporary certificates
	expectRenewed("alice")

	first.Proc.Stop()
	g.Members[1].Proc.Stop()
	expectRefused("alice", "no member with a quorum")
}
