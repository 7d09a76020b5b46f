//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// Runs the commands in docs/ in order, on three hosts and a spare: install a release, upgrade, add users, replace
// a host, and restore. The test also fails if a page no longer contains a command.
func TestOperatorRoot_commandsOfThePages(t *testing.T) {
	t.Parallel()
	needRoot(t)
	requireProgram(t, "curl")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	newLAN(t, 4).run(t, "operator", "$0/bin", "DOCS="+filepath.Join(root, "docs"), "UNITS="+filepath.Join(root, "deploy", "systemd"),
		"RELEASED="+released.Latest.Binary(t), "TODAYS="+conclave, "SYSTEMCTL="+self)
}

// The other commands on the pages do what the pages say.
func TestPagesRoot_commands(t *testing.T) {
	t.Parallel()
	needRoot(t)
	requireProgram(t, "curl")
	docs, err := filepath.Abs(filepath.Join("..", "..", "docs"))
	if err != nil {
		t.Fatal(err)
	}
	for _, script := range []string{"pages", "https", "readme"} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			newLAN(t, 4).run(t, script, filepath.Dir(conclave), "DOCS="+docs)
		})
	}
}
