package readme

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// example finds the documented command for curl.
var example = regexp.MustCompile(`(?m)^\s*curl .* -d '([^']*)' https://m1\.example\.com:2379(/\S+)$`)

// The documented request to the JSON gateway, sent by curl to a member as it is
// but for the address and the certificates, reads the key that the page puts.
func TestDocs_curl(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "docs", "contexts.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := example.FindSubmatch(text)
	if found == nil {
		t.Fatal("docs/contexts.md has no command for curl")
	}
	curl, err := exec.LookPath("curl")
	if err != nil {
		t.Skip("curl is not installed")
	}
	client := startMember(t)
	if out, err := exec.CommandContext(t.Context(), binary, "--endpoints", client, "put", "greeting", "hello").CombinedOutput(); err != nil {
		t.Fatalf("put: %v: %s", err, out)
	}
	out, err := exec.CommandContext(t.Context(), curl, "-sS", "-d", string(found[1]), "http://"+client+string(found[2])).CombinedOutput()
	if err != nil || !strings.Contains(string(out), `"value":"aGVsbG8="`) {
		t.Errorf("curl: %v: %s", err, out)
	}
}

// startMember starts an empty plaintext member, and returns its client address once it serves.
func startMember(t *testing.T) string {
	t.Helper()
	client, peer := testkit.Addr(t), testkit.Addr(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	member := exec.CommandContext(ctx, binary, "--name", "m1", "--data-dir", filepath.Join(t.TempDir(), "data"), "--cluster-secret-file=",
		"--listen-client-urls", "http://"+client, "--advertise-client-urls", "http://"+client,
		"--listen-peer-urls", "http://"+peer, "--initial-advertise-peer-urls", "http://"+peer, "--initial-cluster", "m1=http://"+peer)
	member.Cancel = func() error { return member.Process.Signal(os.Interrupt) }
	member.WaitDelay = 10 * time.Second
	if err := member.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = member.Wait() })
	for {
		out, err := exec.CommandContext(ctx, binary, "--endpoints", client, "get", "greeting").CombinedOutput()
		if err == nil {
			return client
		}
		if ctx.Err() != nil {
			t.Fatalf("get: %v: %s", err, out)
		}
	}
}
