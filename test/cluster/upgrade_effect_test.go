//go:build interop

package cluster_test

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Before 0.5.0, a member cannot preview a change, so the command computes the effect from what the member lists.
func TestReleased_commandsComputeEffects(t *testing.T) {
	t.Parallel()
	released.Each(t, func(t *testing.T, r released.Release) {
		g := newGroup(t, 1, true)
		g.Program = r.Binary(t)
		g.Launch()
		g.AwaitReady()

		m := g.Members[0]
		m.Retry("wrote", conclave, "cert", "issue", "dave", "--out", "dave")
		caller := "dave"
		expectOutput := func(want string, args ...string) {
			t.Helper()
			stem := caller + "/" + caller
			flags := []string{"--endpoints", m.ClientURL(), "--cacert", "dave/ca.pem", "--cert", stem + ".pem", "--key", stem + "-key.pem"}
			testproc.Retry(t, g.Dir, want, slices.Concat([]string{conclave}, flags, args)...)
		}

		expectOutput("created", "user", "add", "dave", "--no-password")
		expectOutput("created", "role", "add", "readers")
		expectOutput("granted", "user", "grant-role", "dave", "readers")
		expectOutput("updated", "role", "grant-permission", "readers", "read", "k")
		expectOutput("user dave: loses read on k", "role", "grant-permission", "readers", "write", "k", "--dry-run")
		expectOutput("the user root does not exist", "auth", "enable", "--dry-run")

		if r.Level < 4 { // it does not record who requested a certificate
			return
		}
		expectOutput("wrote", "cert", "issue", "app", "--out", "app")
		m.Retry("wrote", conclave, "cert", "issue", "erin", "--out", "erin")
		caller = "erin" // --issued-by spares what the caller has issued
		expectOutput("cert revoke --issued-by dave", "user", "delete", "dave", "--dry-run")
		expectOutput(`client certificate of "app"`, "cert", "revoke", "--issued-by", "dave")
	})
}
