package console_test

import (
	"crypto/x509"
	"path/filepath"
	"strings"
	"testing"
)

// withReaders grants alice read access to /config/ through the role readers.
func (m *member) withReaders() {
	m.t.Helper()
	m.run("user", "add", "alice", "--no-password")
	m.run("role", "add", "readers")
	m.run("role", "grant-permission", "readers", "read", "--prefix", "/config/")
	m.run("user", "grant-role", "alice", "readers")
}

// Before a role is deleted, the page shows which users lose which permissions, and the user must type
// the cluster's name.
func TestAccess_deletedRoleTellsWhoLosesWhat(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()

	p := sharedBrowser(t).open(t, m.url+"/console/#access?who=alice&do=write&key=/config/x")
	p.awaitText("alice cannot write /config/x")
	p.callOn("combobox", "read or write", `function() { this.value = 'read'; this.dispatchEvent(new Event('input', {bubbles: true})); return true; }`)
	p.awaitText("alice can read /config/x, through role readers")

	p.click("button", "delete role readers")
	p.awaitText("user alice: loses read on keys under /config/", "conclave --endpoints "+m.url+" role delete readers")
	if !eval[bool](p, `document.querySelector('dialog [type=submit]').disabled`) {
		t.Error("the role can be deleted without typing the cluster's name")
	}

	p.fill("textbox", "cluster name", eval[string](p, `document.querySelector('dialog label b').textContent`))
	p.click("button", "^delete role readers$")
	p.awaitText("deleted role readers")
	if left := m.run("role", "list"); strings.Contains(left, "readers") {
		t.Errorf("the roles are now %s", left)
	}
	p.assertNoErrors()
}

// A user without permission on all keys starts at those that are readable, and sees no error.
func TestAccess_firstPageOfUser(t *testing.T) {
	a := newAuthority(t)
	m, _ := a.launchMember()
	a.issue("alice", &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	m.withReaders()
	m.set("/config/limit", "10")

	p := launchBrowser(t, a.browserSetup([]string{m.url}, "alice")).open(t, m.url+"/console/")
	showsWithoutError := func(texts ...string) {
		t.Helper()
		p.awaitText(texts...)
		if eval[bool](p, `document.querySelector('.notice.bad') !== null`) {
			t.Errorf("the page shows an error:\n%s", p.text())
		}
	}

	visit := func(texts ...string) {
		t.Helper()
		p.click("link", "^leases$")
		showsWithoutError("locks and elections")
		p.click("link", "^keys$")
		showsWithoutError(texts...)
	}

	showsWithoutError("healthy: 1 of 1")
	visit("limit", "1 key")

	p.click("button", "^sizes$")
	showsWithoutError("15 B in 1 key", "--context NAME")

	m.set("/config/limit", "1000")
	p.click("button", "^refresh$")
	showsWithoutError("17 B in 1 key")
	p.click("button", "^recent changes$")
	showsWithoutError("all changes", "created")

	m.run("role", "grant-permission", "readers", "read", "--prefix", "/services/")
	visit("you can read:", "/config/", "/services/")

	eval[string](p, `location.hash = '#keys?prefix=/private/'`)
	p.awaitText("you do not have permission to read these keys")

	eval[string](p, `location.hash = '#keys?prefix=/config/&report=sizes'`)
	p.awaitText("17 B in 1 key", "live")
	m.run("user", "revoke-role", "alice", "readers")
	p.await("the sizes to be hidden", func() bool { return !strings.Contains(p.text(), "17 B") })
	visit("ask an administrator")
	p.assertNoErrors()
}

// The audit log can be searched by key. The page reports if there is no audit log.
func TestAuditLog_byKey(t *testing.T) {
	m := launchMembers(t, 1, "http", func(int) []string { return []string{"--audit-log", filepath.Join(t.TempDir(), "audit.log")} })[0].awaitReady()
	m.run("put", "/config/x", "1")
	m.run("put", "/other", "2")
	p := sharedBrowser(t).open(t, m.url+"/console/#audit?key=/config/")
	p.awaitText("a client wrote /config/x.")
	if strings.Contains(p.text(), "/other") {
		t.Error("records about other keys are shown")
	}
	p.assertNoErrors()

	none := launchMembers(t, 1, "http", nil)[0].awaitReady()
	sharedBrowser(t).open(t, none.url+"/console/#audit").awaitText("has no readable audit log")
}

// A new cluster has no object for the role root. Editing a user's other roles must not revoke it.
func TestAccess_rootWithoutRoleObject(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	m.run("user", "grant-role", "alice", "root")
	p := sharedBrowser(t).open(t, m.url+"/console/#access")

	p.click("button", "edit roles of alice")
	p.click("checkbox", "readers")
	p.awaitElementText("dialog .command code", "conclave --endpoints "+m.url+" user revoke-role alice readers")
	p.assertNoErrors()
}
