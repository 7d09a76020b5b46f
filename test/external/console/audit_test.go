package console_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The page and the command find writes of each kind through all members. The page names a member that is down.
func TestAuditLog_allMembers(t *testing.T) {
	members := launchMembers(t, 3, "http", func(int) []string { return []string{"--audit-log", filepath.Join(t.TempDir(), "audit.log")} })
	var keys []string
	for i, m := range members {
		prefix := "/app/" + "abc"[i:i+1] + "/"
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "imported"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}

		m.awaitReady().run("import", prefix, dir, "--yes")
		m.run("put", prefix+"put", "x")
		m.put(1, func(int) (string, string) { return prefix + "txn", "x" })
		m.run("del", "--prefix", prefix+"t")
		keys = append(keys, prefix+"imported", prefix+"put", prefix+"txn")
	}
	first := members[0]
	members[1].withReaders()

	listed := first.run("audit", "search", "--prefix", "/app/")
	if !strings.Contains(listed, "prefix /app/c/t") || strings.Count(listed, "/app/") != 12 {
		t.Errorf("the command lists:\n%s", listed)
	}
	p := sharedBrowser(t).open(t, first.url+"/console/#audit?key=/app/&method=put,delete")
	p.awaitText(keys...)
	if text := p.text(); strings.Count(text, "KV/DeleteRange") != 3 || strings.Contains(text, "incomplete") {
		t.Errorf("the page shows:\n%s", text)
	}

	eval[string](p, `location.hash = '#audit?key=/app/*&user=alcie'`)
	p.awaitText("reads may be missing", "did not log reads", "is not a wildcard", `"alcie" does not exist`)

	members[2].kill()
	eval[string](p, `location.hash = '#audit?about=alice'`)
	p.awaitText("Auth/UserGrantRole", "role readers", "the result is incomplete", "did not respond", "conclave cert list")
	p.assertNoErrors()
}
