//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// Up to 0.8.0, a member keeps what a file omits, so the command revokes that.
func TestReleased_applyIsExact(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 1, false)
	g.Program = released.Latest.Binary(t)
	g.Launch()
	g.AwaitReady()

	m := g.Members[0]
	file := filepath.Join(t.TempDir(), "users.yaml")
	const text = `{version: 1, authentication: off, users: [{name: bob, certificate: true, roles: [staff]}],
  roles: [{name: staff, permissions: [{access: read, prefix: /public/}]}]}`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	m.Retry("applied", conclave, "apply", "-f", file)
	m.Run(conclave, "role", "add", "root")
	m.Run(conclave, "user", "grant-role", "bob", "root")
	m.Run(conclave, "role", "grant-permission", "staff", "read", "--prefix", "/payroll/")

	wantContains(t, "apply", m.Run(conclave, "apply", "-f", file), `revoke the role "root" from user "bob"`, `revoke read on prefix "/payroll/"`)
	wantContains(t, "apply", m.Run(conclave, "apply", "-f", file, "--check"), "already matches the file")
}
