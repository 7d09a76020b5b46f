//go:build interop

package readme

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Each program of docs/developers.md connects over mutual TLS, prints what the page shows, and sees later changes.
func TestDevelopers_examples(t *testing.T) {
	t.Parallel()
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		source := saveExample(t, "go", "main.go")
		program := filepath.Join(filepath.Dir(source), "main")
		testproc.Run(t, root, "go", "build", "-o", program, source)
		runExample(t, program)
	})
	// These clients cannot resume a watch safely, so their programs must fail instead of missing changes.
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		failsWithMember(t, "/usr/bin/python3", "-u", saveExample(t, "python", "main.py"))
	})
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		source := saveExample(t, "js", "main.mjs")
		modules, err := filepath.Abs(filepath.Join(root, "bin", "node", "node_modules"))
		if err == nil {
			_, err = os.Stat(modules)
		}
		if err != nil {
			t.Fatalf("%v; install it with test/interop/node-client.sh", err)
		}
		if err := os.Symlink(modules, filepath.Join(filepath.Dir(source), "node_modules")); err != nil {
			t.Fatal(err)
		}
		failsWithMember(t, "node", "--no-deprecation", source) // gRPC sends an IP address as the TLS server name
	})
}

// saveExample writes the page's program in a language to a new directory, and returns its path.
func saveExample(t *testing.T, language, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(testkit.ReadPage(t, root, "docs/developers.md").Blocks(language)[0]), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// runExample starts a member and a program, and returns them when the program has seen another client's write.
func runExample(t *testing.T, argv ...string) (*testproc.Member, *testproc.Program) {
	t.Helper()
	c := testproc.NewCluster(t, 1)
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	testproc.Run(t, c.Dir, testproc.Binary(t), "cluster-secret", "new", "--out", c.Secret)
	c.Launch()
	c.AwaitReady()
	m, files := c.Members[0], c.Certificate()
	program := testproc.Launch(t, "example", c.Dir, append([]string{
		"env", "CONCLAVE_ENDPOINTS=" + m.ClientURL(), "CONCLAVE_CACERT=" + filepath.Join(files, "ca.pem"),
		"CONCLAVE_CERT=" + filepath.Join(files, "admin.pem"), "CONCLAVE_KEY=" + filepath.Join(files, "admin-key.pem"),
	}, argv...)...)
	shown := testkit.ReadPage(t, root, "docs/developers.md").Blocks("text")[0]
	program.AwaitOutput(testproc.RunTimeout, shown)
	m.Run(testproc.Binary(t), "put", "/app/color", "red")
	program.AwaitOutput(testproc.RunTimeout, shown+"changed red\n")
	return m, program
}

// failsWithMember runs an example, and checks that it fails when its member dies.
func failsWithMember(t *testing.T, argv ...string) {
	t.Helper()
	m, program := runExample(t, argv...)
	m.Proc.Kill()
	if program.AwaitExit(testproc.RunTimeout) == 0 {
		t.Error("the program lost its watch, and exited with 0")
	}
}
