package console_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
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
	if text := p.text(); strings.Count(text, "deleted keys with prefix") != 3 || strings.Contains(text, "incomplete") {
		t.Errorf("the page shows:\n%s", text)
	}

	eval[string](p, `location.hash = '#audit?key=/app/*&user=alcie'`)
	p.awaitText("reads may be missing", "did not log reads", "is not a wildcard", `"alcie" does not exist`)

	members[2].kill()
	eval[string](p, `location.hash = '#audit?about=alice'`)
	p.awaitText("granted role readers to user alice", "the result is incomplete", "did not respond", "conclave cert list")
	p.assertNoErrors()
}

// Every method has a sentence, which says who did what, and whether it happened.
func TestAuditLog_sentences(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/")

	table, err := os.ReadFile("../../../api/testdata/methods.txt")
	testkit.Must(t, err)
	methods := regexp.MustCompile(`(\w+/\w+) kind=`).FindAllStringSubmatch(string(table), -1)
	missing := eval[[]string](p, `import('./auditwords.js').then(({actions}) => `+toJSON(t, methods)+`.map(m => m[1]).filter(name => !actions[name]))`)
	if len(methods) == 0 || len(missing) > 0 {
		t.Errorf("of %d methods, these have no sentence: %v", len(methods), missing)
	}

	const bob = `user: 'bob', remote: '192.0.2.1:5', `
	txn := func(fields string, ops ...string) string { // an operation is "KIND BRANCH KEY"
		list := toJSON(t, ops) + `.map(o => o.split(' ')).map(([op, branch, key]) => ({op, in: branch, key: btoa(key)}))`
		return bob + `rpc: '/etcdserverpb.KV/Txn', ops: ` + list + `, ` + fields
	}
	for record, want := range map[string]string{
		`rpc: '/conclave.Member/Autopilot', action: 'remove', id: 'b', name: 'm4'`:     "Autopilot removed member m4.",
		`rpc: '/conclave.Member/CompactEarly', compact_revision: 7`:                    "Member m1 compacted the history up to revision 7.",
		`rpc: '/etcdserverpb.KV/Put', remote: '192.0.2.1:5', decision: 'denied'`:       "An unidentified client tried to write the empty key.",
		`event: 'dropped', records: 3`:                                                 "The audit log dropped 3 records.",
		bob + `rpc: '/etcdserverpb.KV/DeleteRange', key: btoa('/a'), deleted: 0`:       "bob found nothing to delete at /a.",
		bob + `rpc: '/conclave.pki.v1.PKI/Evict', id: 'b', dry_run: true`:              "bob previewed the eviction of member b.",
		bob + `rpc: '/etcdserverpb.Auth/UserAdd', name: '<i>{role}[x]'`:                "bob added user <i>{role}[x].",
		bob + `rpc: '/conclave.pki.v1.PKI/CreateJoinToken', name: 'm4', peer_urls: []`: "bob created a join token for member m4.",
		bob + `rpc: 'constructor'`:                                                     "bob sent the request constructor.",

		txn(`succeeded: true`, "put then a", "delete then b", "put then c", "put then d"): "bob changed a, b, c and 1 more.",
		txn(`succeeded: false`, "put then a", "delete else b"):                            "bob deleted b.",
		txn(`decision: 'denied'`, "delete then a"):                                        "bob tried to delete a.",
		txn(`succeeded: true`, "range then a", "put else b"):                              "bob ran a transaction.",
		txn(`succeeded: true`, "put then a", "delete then/else b"):                        "bob ran a transaction.",
		txn(`succeeded: true, more_ops: 1, more_writes: 1`, "put then a"):                 "bob ran a transaction.",
	} {
		got := eval[string](p, `Promise.all([import('./auditwords.js'), import('./ui.js')]).then(([{describe}, {h}]) =>
			h('p', null, describe({decision: 'allowed', `+record+`}, 'm1', []).sentence).textContent)`)
		if got != want {
			t.Errorf("{%s} reads %q, want %q", record, got, want)
		}
	}
}
