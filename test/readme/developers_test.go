//go:build interop

package readme

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Each program of docs/developers.md connects over mutual TLS, prints what the page shows, and sees later changes,
// also after restarts and compactions, and after its member has stopped responding.
func TestDevelopers_examples(t *testing.T) {
	t.Parallel()

	t.Run("go", func(t *testing.T) {
		t.Parallel()
		source := saveExample(t, "go", "main.go")
		program := filepath.Join(filepath.Dir(source), "main")
		testproc.Run(t, root, "go", "build", "-o", program, source)
		checkExample(t, program)
	})

	t.Run("python", func(t *testing.T) {
		t.Parallel()
		checkExample(t, "/usr/bin/python3", "-u", saveExample(t, "python", "main.py"))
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

		checkExample(t, "node", "--no-deprecation", source) // gRPC sends an IP address as the TLS server name
	})
}

func checkExample(t *testing.T, argv ...string) {
	t.Run("restarts", func(t *testing.T) { runExample(t, argv...) })
	t.Run("power loss", func(t *testing.T) { runExampleThroughPowerLoss(t, argv...) })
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

const frequentProgress = "--watch-progress-notify-interval=100ms"

// startSecureCluster starts members with mutual TLS.
func startSecureCluster(t *testing.T, size int) *testproc.Cluster {
	t.Helper()
	c := testproc.NewCluster(t, size)
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	testproc.Run(t, c.Dir, testproc.Binary(t), "cluster-secret", "new", "--out", c.Secret)
	c.Launch(frequentProgress)
	c.AwaitReady()
	return c
}

// launchClient starts a program with the variables that connect it to members of a cluster.
func launchClient(t *testing.T, members []*testproc.Member, argv ...string) *testproc.Program {
	t.Helper()
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.ClientURL())
	}

	c := members[0].Cluster
	files := c.Certificate()
	return testproc.Launch(t, "example", c.Dir, append([]string{
		"env", "CONCLAVE_ENDPOINTS=" + strings.Join(endpoints, ","), "CONCLAVE_CACERT=" + filepath.Join(files, "ca.pem"),
		"CONCLAVE_CERT=" + filepath.Join(files, "admin.pem"), "CONCLAVE_KEY=" + filepath.Join(files, "admin-key.pem"),
	}, argv...)...)
}

// runExampleThroughPowerLoss checks that a program leaves a member that keeps its connections open, but is silent.
func runExampleThroughPowerLoss(t *testing.T, argv ...string) {
	t.Helper()
	c := startSecureCluster(t, 3)
	spare, first := c.Members[0], c.Members[1]
	c.Certificate()
	spare.Proc.Stop() // so that the program has to use the other one
	c.AwaitLeader(c.Others(spare)...)

	program := launchClient(t, []*testproc.Member{spare, first}, argv...)
	program.AwaitOutput(testproc.RunTimeout, "changed green\n")
	spare.Launch()
	spare.AwaitReady()

	if err := first.Proc.Pause(); err != nil {
		t.Fatal(err)
	}
	defer first.Proc.Kill()
	spare.Retry("OK", testproc.Binary(t), "put", "/app/color", "red")
	program.AwaitOutput(testproc.RunTimeout, "changed red\n")
}

// runExample checks a program's output, that it resumes its watch, and that it reads again only if it must.
func runExample(t *testing.T, argv ...string) {
	t.Helper()
	m := startSecureCluster(t, 1).Members[0]
	program := launchClient(t, m.Cluster.Members, argv...)
	shown := testkit.ReadPage(t, root, "docs/developers.md").Blocks("text")[0]
	program.AwaitOutput(testproc.RunTimeout, shown)
	m.Run(testproc.Binary(t), "put", "/app/color", "red")
	program.AwaitOutput(testproc.RunTimeout, shown+"changed red\n")

	restartAfterProgress(t, m)
	m.Run(testproc.Binary(t), "put", "/app/color", "pink")
	program.AwaitOutput(testproc.RunTimeout, "changed pink\n")

	// The program misses a deletion, which is then compacted.
	if err := program.Pause(); err != nil {
		t.Fatal(err)
	}
	m.Proc.Kill()
	m.Launch(frequentProgress)
	m.AwaitReady()
	m.Run(testproc.Binary(t), "del", "/app/color")
	compactHistory(t, m)
	if err := program.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	program.AwaitOutput(testproc.RunTimeout, "read \n")
	m.Run(testproc.Binary(t), "put", "/app/color", "gray")
	program.AwaitOutput(testproc.RunTimeout, "changed gray\n")

	results := regexp.MustCompile(`(?m)^(read|swapped|changed) .*\n`).FindAllString(program.Output(), -1)
	want := shown + "changed red\nchanged pink\nread \nchanged gray\n"
	if got := strings.Join(results, ""); got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
}

// The command keeps its position like the programs, and prints only events.
func TestWatchCommand_keepsPosition(t *testing.T) {
	t.Parallel()
	m := startSecureCluster(t, 1).Members[0]
	m.Run(testproc.Binary(t), "put", "/app/color", "red")
	program := launchClient(t, m.Cluster.Members, testproc.Binary(t), "watch", "/app/color", "--rev", "2")
	program.AwaitOutput(testproc.RunTimeout, "red\n")

	restartAfterProgress(t, m)
	m.Run(testproc.Binary(t), "put", "/app/color", "pink")
	program.AwaitOutput(testproc.RunTimeout, "pink\n")
	if got, want := program.Output(), "PUT\n/app/color\nred\nPUT\n/app/color\npink\n"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
}

// compactHistory compacts beyond the last change of the watched key. No watch resumes below a client's compaction.
func compactHistory(t *testing.T, m *testproc.Member) {
	t.Helper()
	client := m.Client()
	var revision int64
	for range 3 {
		put, err := client.Put(t.Context(), "/other", "")
		if err != nil {
			t.Fatal(err)
		}
		revision = put.Header.Revision
	}

	if _, err := client.Compact(t.Context(), revision); err != nil {
		t.Fatal(err)
	}
}

// restartAfterProgress compacts, waits for several rounds of progress notifications, and restarts the member.
func restartAfterProgress(t *testing.T, m *testproc.Member) {
	t.Helper()
	compactHistory(t, m)
	progress := m.Client().Watch(t.Context(), "/quiet", clientv3.WithProgressNotify())
	for range 10 {
		<-progress
	}

	m.Proc.Stop()
	m.Launch(frequentProgress)
	m.AwaitReady()
}
