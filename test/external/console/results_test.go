package console_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// typeClusterName fills in the confirmation of a dangerous action.
func (p *page) typeClusterName() {
	p.t.Helper()
	p.awaitText("to confirm")
	p.fill("textbox", "cluster name", eval[string](p, `document.querySelector('dialog label b').textContent`))
}

// awaitFocus waits until the name or text of the focused element starts with a prefix.
func (p *page) awaitFocus(prefix string) {
	p.t.Helper()
	p.await("the focus on "+prefix, func() bool {
		return strings.HasPrefix(eval[string](p, `document.activeElement.ariaLabel ?? document.activeElement.textContent`), prefix)
	})
}

// putLeased writes a key with a new lease, and returns the lease's ID.
func (m *member) putLeased(key string) string {
	m.t.Helper()
	lease := strings.Fields(m.run("lease", "grant", "600"))[1]
	m.run("put", key, "held", "--lease", lease)
	return lease
}

func TestKeys_undoKeepsLease(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	lease := m.putLeased("/lock")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key=/lock")

	p.click("button", "^delete$")
	p.click("button", "^undo$")
	p.awaitText("restored the key")
	if got := m.run("lease", "timetolive", lease, "--keys"); !strings.Contains(got, "/lock") {
		t.Fatalf("the key has lost its lease: %s", got)
	}
	p.awaitFocus("Restored the key")

	p.click("button", "^delete$")
	p.awaitFocus("Undo")
	m.run("lease", "revoke", lease)
	p.click("button", "^undo$")
	p.awaitText("not restored, because its lease")
	if got := m.run("get", "/lock"); got != "" {
		t.Errorf("the key has outlived its lease: %s", got)
	}
	p.assertNoErrors()
}

func TestResults_errorOnScreen(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	for i := range 24 {
		m.run("user", "add", fmt.Sprint("user", i), "--no-password")
	}
	p := sharedBrowser(t).open(t, m.url+"/console/#access")

	p.click("button", "^add a role$")
	p.fill("textbox", "^name$", "writers")
	if !eval[bool](p, `scrollY > 300`) {
		t.Fatal("the page is too short for this test")
	}

	// The role appears after the dialog's last check.
	p.holdRequests("auth/role/add")
	p.submit()
	p.awaitHeld()
	m.run("role", "add", "writers")
	p.releaseRequests()
	p.await("the error to be in the window", func() bool {
		return eval[bool](p, `[...document.querySelectorAll('.content .notice')].some(e => {
			const {top, bottom} = e.getBoundingClientRect();
			return e.textContent.includes('already exists') && top >= 0 && bottom <= innerHeight;
		})`)
	})
	p.assertNoErrors()
}

// The focus returns to the button of an action, or moves to its result if the button is gone.
func TestResults_focusKept(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	m.putLeased("/lock")
	p := sharedBrowser(t).open(t, m.url+"/console/#access")

	p.click("button", "edit roles of alice")
	p.click("checkbox", "readers")
	p.click("button", "^update roles$")
	p.awaitText("none (no access)")
	p.awaitFocus("Edit roles of alice")

	p.click("button", "delete role readers")
	p.typeClusterName()
	p.click("button", "^delete role readers$")
	p.awaitFocus("Deleted role readers")

	eval[string](p, `location.hash = '#keys?key=/lock'`)
	p.click("button", "^edit$")
	p.fill("textbox", "value", "changed")
	p.click("button", "^save$")
	p.awaitText("saved at revision")
	p.awaitFocus("/lock")

	p.click("link", "^leases$")
	p.click("button", "^revoke lease .")
	p.typeClusterName()
	p.click("button", "^revoke lease$")
	p.awaitFocus("Revoked lease")
	p.assertNoErrors()
}

func TestAccess_rights(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady().awaitRevisionTimes()
	m.withReaders()
	p := sharedBrowser(t).open(t, m.url+"/console/#access")

	p.click("button", "add a right to readers")
	p.awaitText("if you make this change", "role grant-right readers renew")
	p.click("button", "^add a right$")
	p.click("button", "remove the right renew from readers")
	p.typeClusterName()
	p.click("button", "^remove right$")
	p.awaitFocus("Removed the right renew")

	p.click("button", "add a right to readers")
	p.callOn("combobox", "^right", `function() { this.value = 'issue client'; this.dispatchEvent(new Event('input', {bubbles: true})); return true; }`)
	p.fill("textbox", "name pattern", "app-*")
	p.click("button", "^add a right$")
	p.awaitText("role readers has the right")

	got := m.run("role", "get", "readers")
	if !strings.Contains(got, "issue client app-* max 20") || strings.Contains(got, "renew") {
		t.Errorf("the role is now:\n%s", got)
	}
	p.assertNoErrors()
}

func TestCertificates_clientWithoutAccess(t *testing.T) {
	m, a := launchDev(t)
	m.withReaders()
	m.run("user", "add", "bob", "--no-password")
	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/#certificates")

	p.click("button", "add a client")
	for _, permitted := range []string{"alice", "root"} {
		p.fill("textbox", "^user$", "bob")
		p.awaitText("user bob has no permissions")
		p.fill("textbox", "^user$", permitted)
		p.await("no warning for "+permitted, func() bool { return !strings.Contains(p.text(), "no access") })
	}

	p.fill("textbox", "^user$", "billing")
	p.awaitText("user billing has no permissions")
	p.assertNoErrors()
}

// A number in JavaScript has only 53 bits.
func TestAuditLog_exactLeaseID(t *testing.T) {
	const decimal, hex = "9223372036854775001", "7ffffffffffffcd9"
	m := launchMembers(t, 1, "http", func(int) []string { return []string{"--audit-log", filepath.Join(t.TempDir(), "audit.log")} })[0].awaitReady()
	if err := m.post("lease/grant", map[string]string{"ID": decimal, "TTL": "600"}, new(any)); err != nil {
		t.Fatal(err)
	}
	m.run("put", "/lock", "held", "--lease", hex)

	p := sharedBrowser(t).open(t, m.url+"/console/#audit?key=/lock")
	p.awaitText("lease " + hex)
	p.click("button", "show full record")
	p.awaitText(`"lease": "` + decimal)
	p.assertNoErrors()
}
