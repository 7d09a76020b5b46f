package readme

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// example finds the documented command for curl.
var example = regexp.MustCompile(`(?m)^\s*curl .* -d '([^']*)' https://m1\.example\.com:2379(/\S+)$`)

// The documented curl request to the JSON gateway reads the key that the page writes. The test changes
// only the address and the certificates.
func TestDocs_curl(t *testing.T) {
	t.Parallel()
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
		testkit.SkipHost(t, "curl is not installed")
	}

	client := startMember(t)
	testproc.Run(t, "", testproc.Binary(t), "--endpoints", client, "put", "greeting", "hello")
	out, err := exec.CommandContext(t.Context(), curl, "-sS", "-d", string(found[1]), client+string(found[2])).CombinedOutput()
	if err != nil || !strings.Contains(string(out), `"value":"aGVsbG8="`) {
		t.Errorf("curl: %v: %s", err, out)
	}
}

// startMember starts an empty plaintext member, and returns its client URL once it serves.
func startMember(t *testing.T) string {
	t.Helper()
	m := testproc.NewCluster(t, 1).Members[0]
	m.Launch("--cluster-secret-file=")
	m.AwaitReady()
	return m.ClientURL()
}
