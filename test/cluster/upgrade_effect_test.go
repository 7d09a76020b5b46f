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
		says := func(want string, args ...string) {
			t.Helper()
			stem := caller + "/" + caller
			flags := []string{"--endpoints", m.ClientURL(), "--cacert", "dave/ca.pem", "--cert", stem + ".pem", "--key", stem + "-key.pem"}
			testproc.Retry(t, g.Dir, want, slices.Concat([]string{conclave}, flags, args)...)
		}

		says("created", "user", "add", "dave", "--no-password")
		says("created", "role", "add", "readers")
		says("granted", "user", "grant-role", "dave", "readers")
		says("updated", "role", "grant-permission", "readers", "read", "k")
		says("user dave: loses read on k", "role", "grant-permission", "readers", "write", "k", "--dry-run")
		says("the user root does not exist", "auth", "enable", "--dry-run")

		if r.Level < 4 { // it does not record who requested a certificate
			return
		}
		says("wrote", "cert", "issue", "app", "--out", "app")
		m.Retry("wrote", conclave, "cert", "issue", "erin", "--out", "erin")
		caller = "erin" // --issued-by spares what the caller has issued
		says("cert revoke --issued-by dave", "user", "delete", "dave", "--dry-run")
		says(`client certificate of "app"`, "cert", "revoke", "--issued-by", "dave")
	})
}
