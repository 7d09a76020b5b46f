package arm64

import (
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var binary = flag.String("arm64", "", "absolute path of conclave for linux/arm64")

// timeout allows for emulation, which is many times slower.
const timeout = 3 * time.Minute

func TestCluster_formsAndWrites(t *testing.T) {
	arm64 := emulatorScript(t)
	c := newCluster(t, 3)
	start(c, arm64, c.Members...)
	load := c.StartLoad(20 * time.Millisecond)
	load.AwaitWrites(t, timeout, 100)

	c.Members[0].Run(arm64, "--dial-timeout=1m", "--command-timeout=1m", "put", "greeting", "hello")
	if got := c.Members[1].Run(testproc.Binary(t), "get", "greeting"); !strings.Contains(got, "hello") {
		t.Errorf("get printed %q", got)
	}

	// The leader returns as an amd64 member, and catches up from arm64 peers.
	leader := c.AwaitLeader()
	c.Kill(leader)
	load.AwaitWrites(t, timeout, 100)
	start(c, testproc.Binary(t), leader)
	load.Stop()

	for _, m := range c.Members {
		load.Acknowledged().Verify(t, m.Name, m.Client())
	}
}

// The member is alone, because peers could repair files that it cannot read.
func TestDataDir_movesBetweenProcessors(t *testing.T) {
	arm64 := emulatorScript(t)
	amd64 := testproc.Binary(t)
	c := newCluster(t, 1)
	m := c.Members[0]
	start(c, amd64, m)
	load := c.StartLoad(20 * time.Millisecond)

	for _, next := range []string{arm64, amd64} {
		// A shutdown commits to the database, and a kill leaves the latest writes only in the log.
		load.AwaitWrites(t, timeout, 100)
		m.Proc.Stop()
		start(c, c.Program, m)
		load.AwaitWrites(t, timeout, 100)
		c.Kill()

		start(c, next, m)
		load.Acknowledged().Verify(t, "opened by "+filepath.Base(next), m.Client())
	}
}

// emulatorScript returns a script that runs the arm64 binary, so that the host needs no binfmt_misc.
func emulatorScript(t *testing.T) string {
	if *binary == "" {
		testkit.SkipForSuite(t, "arm64", "needs qemu-user and a binary for arm64")
	}
	if runtime.GOARCH != "amd64" {
		testkit.SkipHost(t, "needs an amd64 host")
	}

	script := filepath.Join(t.TempDir(), "conclave-arm64")
	testkit.Must(t, os.Symlink(*binary, script+".bin"))

	// The processor of AWS Graviton2 and Ampere Altra.
	const text = "#!/bin/sh\nexec qemu-aarch64 -cpu neoverse-n1 -0 conclave \"$0.bin\" \"$@\"\n"
	testkit.Must(t, os.WriteFile(script, []byte(text), 0o755))
	return script
}

// newCluster returns members that use the built-in CA.
func newCluster(t *testing.T, size int) *testproc.Cluster {
	c := testproc.NewCluster(t, size)
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	testproc.Run(t, c.Dir, testproc.Binary(t), "cluster-secret", "new", "--out", c.Secret)
	return c
}

func start(c *testproc.Cluster, program string, members ...*testproc.Member) {
	c.T.Helper()
	c.Program = program
	for _, m := range members {
		m.Launch()
	}

	for _, m := range members {
		m.Proc.AwaitOutput(timeout, "ready to serve client requests")
		m.AwaitReady()
	}
}
