package console_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// clickOver sends the nth click of a series to the middle of a button of the key's panel.
func (p *page) clickOver(text string, n int) {
	p.t.Helper()
	p.clickMouse(eval[[]float64](p, `(box => [box.x + box.width / 2, box.y + box.height / 2])(
		[...document.querySelectorAll('.key-panel button')].find(b => b.textContent === '`+text+`').getBoundingClientRect())`), n)
}

// The second click arrives either before the response, or after Undo has appeared under the pointer.
func TestKeys_doubleClickDeletesOnce(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("/app/a", "value")
	p := sharedBrowser(t).openWithScript(t, `const send = fetch; window.writes = 0; fetch = (url, request) => {
		if (/request_(put|delete)/.test(request?.body)) writes++;
		return send(url, request);
	}`, m.url+"/console/#keys?key=/app/a")

	p.callOn("button", "^delete$", `function() { this.click(); this.click(); return true; }`)
	p.awaitText("deleted at revision")
	p.click("button", "^undo$")
	p.awaitText("restored the key")

	p.await("the restored key", func() bool { return p.hasElement("button", "^delete$") })
	p.clickOver("Delete", 1)
	p.awaitFocus("Undo")
	p.clickOver("Undo", 2)
	p.awaitText("no keys with the prefix")
	if writes, value := eval[int](p, "writes"), m.value("/app/a"); writes != 3 || value != "(no key)" {
		t.Errorf("two deletions and an undo took %d writes, and left %q", writes, value)
	}
	p.assertNoErrors()
}

// A key that is written after the preview survives, also if the deletion takes several transactions.
func TestKeys_deletesOnlyAnnounced(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.put(5, func(i int) (string, string) { return fmt.Sprint("/a/", i), "" })
	m.set("/a0", "beside the prefix")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/a/")
	assertKeys := func(want string) {
		t.Helper()
		if got := strings.Join(strings.Fields(m.run("get", "--prefix", "/a", "--keys-only")), " "); got != want {
			t.Errorf("the keys are %s, want %s", got, want)
		}
	}

	p.click("button", "delete these keys")
	p.typeClusterName()
	m.set("/a/5", "unannounced")
	p.click("button", "^delete 5 keys$")
	p.awaitText("nothing was deleted")
	assertKeys("/a/0 /a/1 /a/2 /a/3 /a/4 /a/5 /a0")

	m.set("/a/6", "unannounced") // revision 5
	const inPairs = `import('./changes.js').then(async m => m.removeAll(await m.planRemoval('/a/', %d, {rangeKeys: 2}))).then(r => r.done)`
	if eval[bool](p, fmt.Sprintf(inPairs, 4)) {
		t.Error("a partial deletion is reported as complete")
	}
	assertKeys("/a/4 /a/5 /a/6 /a0")

	if !eval[bool](p, fmt.Sprintf(inPairs, 7)) {
		t.Error("the second deletion is incomplete")
	}
	assertKeys("/a0")
	p.assertNoErrors()
}

// The watch of a list covers only its rows, and a watch is silent without a quorum.
func TestKeys_currentOrStale(t *testing.T) {
	members := launchMembers(t, 2, "http", nil)
	m := members[0].awaitReady()
	m.put(1000, func(i int) (string, string) { return fmt.Sprintf("/a/%04d", i), "value" })
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key=/a/0000")
	p.awaitText("1,000 keys", "live")

	m.set("/a/last", "value")
	p.awaitText("1,001 keys")

	members[1].kill()
	p.await("the list and the key to be marked as stale", func() bool {
		text := p.text()
		return strings.Count(text, "Not updated since") == 2 && !strings.Contains(text, "Live")
	})
	p.assertNoErrors()
}

func TestEditor_recreateKeepsLease(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	lease := m.putLeased("/lock")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys")

	p.editKey("/lock")
	p.fill("textbox", "^value$", "first")
	m.run("del", "/lock")
	p.click("button", "^save$")
	p.click("button", "^recreate key$")
	p.awaitText("saved at revision")
	if got := m.run("lease", "timetolive", lease, "--keys"); !strings.Contains(got, "/lock") {
		t.Fatalf("the key has lost its lease: %s", got)
	}

	p.click("button", "^edit$")
	p.fill("textbox", "^value$", "second")
	m.run("lease", "revoke", lease)
	p.click("button", "^save$")
	p.click("button", "^recreate key$")
	p.awaitText("has expired or was revoked", "will never expire")
	if got := m.value("/lock"); got != "(no key)" {
		t.Fatalf("the key has outlived its lease: %q", got)
	}

	p.click("button", "^recreate without a lease$")
	p.awaitText("saved at revision")
	if got := m.value("/lock"); got != "second" {
		t.Errorf("the recreated value is %q", got)
	}
	p.assertNoErrors()
}

func TestAuditLog_consoleWrites(t *testing.T) {
	m := launchMembers(t, 1, "http", func(int) []string { return []string{"--audit-log", filepath.Join(t.TempDir(), "audit.log")} })[0].awaitReady()
	m.set("/app/a", "old")
	m.set("/app/b", "old")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys")

	p.editKey("/app/a")
	p.fill("textbox", "^value$", "mine")
	m.set("/app/a", "theirs")
	p.click("button", "^save$")
	p.click("button", "overwrite with mine")
	p.click("button", "^delete$")
	p.awaitText("deleted at revision")
	p.click("button", "delete these keys")
	p.typeClusterName()
	p.click("button", "^delete 1 key$")
	p.awaitText("deleted 1 key")

	p.click("link", "^audit log$")
	p.awaitText("deleted /app/a.", "deleted keys under /app/.", "tried to write /app/a, but the condition")
	if text := p.text(); strings.Count(text, "wrote /app/a.") != 3 || strings.Contains(text, "ran a transaction") {
		t.Errorf("the page shows:\n%s", text)
	}
	p.assertNoErrors()
}
