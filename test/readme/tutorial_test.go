package readme

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every command of the README's cluster on three hosts is run, unchanged, by a script on hosts of
// its own (TestPagesRoot_commands in test/cluster).
func TestReadme_clusterCommandsAreRun(t *testing.T) {
	script, err := os.ReadFile(filepath.Join(root, "test", "cluster", "testdata", "tutorials", "readme.sh"))
	if err != nil {
		t.Fatal(err)
	}
	all := commandLines(t, "README.md")
	first := slices.IndexFunc(all, func(line string) bool { return strings.HasPrefix(line, "conclave cluster-secret new") })
	if first < 0 {
		t.Fatal("README.md does not create a cluster secret")
	}
	for _, line := range append(all[first:], "conclave join-token create --user root --out -") { // that one follows ssh
		if !strings.Contains(string(script), "$readme '"+line+"'") {
			t.Errorf("readme.sh does not run: %s", line)
		}
	}
}
