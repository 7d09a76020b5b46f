package console_test

import (
	"strings"
	"testing"
	"time"
)

// When a session expires, the console prompts for a new login and then returns to the same view.
func TestLogin_invalidatedWhilePageIsOpen(t *testing.T) {
	a := newAuthority(t)
	m, console := a.launchMember()
	m.run("user", "add", "eve:first-password")
	p := launchBrowser(t, a.browserSetup(nil)).open(t, console+"/console/#cluster")
	signIn := func(password string) {
		p.fill("textbox", "^name$", "eve")
		p.fill("textbox", "^password$", password)
		p.click("button", "^sign in$")
	}

	p.awaitText("The session is kept only in this page")
	signIn("wrong")
	p.awaitText("Invalid name or password.")

	signIn("first-password")
	p.awaitText("m1", "eve", "Sign out")

	if err := m.post("auth/user/changepw", map[string]string{"name": "eve", "password": "second-password"}, nil); err != nil {
		t.Fatal(err)
	}
	p.awaitText("Your session has expired.")

	signIn("second-password")
	p.await("the cluster to be shown again", func() bool { return !strings.Contains(p.text(), "Your session has expired.") })
	p.awaitText("m1", "Sign out")
	// The view is unchanged, there is no cookie, and both storages are empty.
	if state := eval[string](p, "location.hash + document.cookie + localStorage.length + sessionStorage.length"); state != "#cluster00" {
		t.Errorf("the page is at %s", state)
	}
}

// A failed member is reported within two seconds, even if it is the one that serves the console. The
// test allows for a busy machine.
func TestCluster_lostMembers(t *testing.T) {
	const most = 4 * time.Second
	members := launchMembers(t, 3, "http", nil)
	for _, m := range members {
		m.awaitReady()
	}

	p := launchBrowser(t).open(t, members[0].url+"/console/#cluster")
	p.awaitText("healthy: 3 of 3", "m3")

	killAndExpect := func(m *member, wantText string) {
		m.kill()
		killedAt := time.Now()
		p.awaitText(wantText)
		if took := time.Since(killedAt); took > most {
			t.Errorf("%q after %s", wantText, took)
		}
	}

	killAndExpect(members[2], "m3 is not responding")
	p.click("link", "^keys$")
	p.fill("searchbox", "key prefix", "/app/")
	p.awaitText("no keys with the prefix /app/")

	killAndExpect(members[0], "m1 is not responding. continue on m2")
	p.click("link", "^m2$")
	p.await("the same view on m2", func() bool {
		return eval[string](p, "location.href") == members[1].url+"/console/#keys?prefix=%2Fapp%2F"
	})
}
