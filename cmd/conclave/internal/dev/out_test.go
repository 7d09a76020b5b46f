package dev

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/term"
)

func TestDevFlags_withoutContext(t *testing.T) {
	d := &dev{dir: "/my tests", state: defaultDevState(t, 1)}
	want := `--endpoints=https://127.0.0.1:2379 '--cacert=/my tests/ca.crt' '--cert=/my tests/root.crt' '--key=/my tests/root.key'`
	if got := d.flags(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The env file is tested by sourcing it in a real shell.
func TestDevEnv_readByShell(t *testing.T) {
	dir := devDir(filepath.Join(t.TempDir(), `it's "odd" $HOME`))
	if err := os.Mkdir(string(dir), 0o700); err != nil {
		t.Fatal(err)
	}
	d := &dev{dir: dir, state: defaultDevState(t, 1)}
	if err := os.WriteFile(dir.envPath(), []byte(d.env()), 0o600); err != nil {
		t.Fatal(err)
	}

	out, err := exec.Command("sh", "-c", `. `+term.ShellQuote(dir.envPath())+` && env`).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, want := range []string{
		"CONCLAVE_ENDPOINTS=https://127.0.0.1:2379", "CONCLAVE_CACERT=" + dir.caPath(), "CONCLAVE_CERT=" + dir.certPath(), "CONCLAVE_KEY=" + dir.keyPath(),
		"ETCDCTL_ENDPOINTS=https://127.0.0.1:2379", "ETCDCTL_CACERT=" + dir.caPath(), "ETCDCTL_CERT=" + dir.certPath(), "ETCDCTL_KEY=" + dir.keyPath(),
		"PATH=" + filepath.Dir(dir.programPath()) + ":" + os.Getenv("PATH"),
	} {
		if !strings.Contains("\n"+string(out), "\n"+want+"\n") {
			t.Errorf("the shell has no %s", want)
		}
	}
}
