package console_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

const changedMeanwhile = "the cluster changed while this dialog was open"

func (m *member) runAll(lines ...string) {
	m.t.Helper()
	for _, line := range lines {
		m.run(strings.Fields(line)...)
	}
}

// holdRequests makes the page's requests to a path wait for releaseRequests, and awaitHeld waits for the first of them.
func (p *page) holdRequests(path string) {
	eval[bool](p, fmt.Sprintf(`{
		const send = fetch, {promise, resolve} = Promise.withResolvers();
		Object.assign(window, {release: resolve, held: false});
		fetch = async (url, request) => {
			if (url.endsWith(%q)) {
				held = true;
				await promise;
			}
			return send(url, request);
		};
		true }`, path))
}

func (p *page) awaitHeld() {
	p.t.Helper()
	p.await("the request", func() bool { return eval[bool](p, `held`) })
}

func (p *page) releaseRequests() { eval[bool](p, `release(), true`) }

func (p *page) wantNoSubmit() {
	p.t.Helper()
	if !eval[bool](p, `document.querySelector('dialog [type=submit]').disabled`) {
		p.t.Errorf("the dialog can be confirmed:\n%s", p.text())
	}
}

func (m *member) wantRoles(user, roles string) {
	m.t.Helper()
	if got := m.run("user", "get", user); !strings.HasSuffix(got, "Roles: "+roles) {
		m.t.Errorf("want the roles %s, got:\n%s", roles, got)
	}
}

func TestUpdateRoles_neverHalfSilently(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	m.runAll("role add a", "role add b")
	p := sharedBrowser(t).open(t, m.url+"/console/#access")

	// The second step has become impossible before the confirmation.
	p.click("button", "edit roles of alice")
	p.click("checkbox", "^ ?a$")
	p.click("checkbox", "^ ?b$")
	p.awaitText("grant-role alice b", "if you make this change")
	m.run("role", "delete", "b")
	p.submit()
	p.awaitText(changedMeanwhile, "this change is not possible")
	p.wantNoSubmit()
	p.reviewScreenshots("roles-changed")
	m.wantRoles("alice", "readers")

	// It becomes impossible after the first step.
	m.run("role", "add", "b")
	p.click("checkbox", "readers")
	p.holdRequests("auth/user/grant")
	p.submit()
	p.awaitHeld()
	m.run("role", "delete", "b")
	p.releaseRequests()
	p.awaitText("only a part of the change was made. Done: grant role a to alice.", "cannot grant role b to alice", "not done: revoke role readers")
	p.awaitElementText("[aria-label=Users] .badge.name", "a readers")
	p.reviewScreenshots("roles-partial")
	p.assertNoErrors()
}

// Administrators who give up root need it for the rest of the change.
func TestUpdateRoles_ownRoot(t *testing.T) {
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	m := members[0]
	m.runAll("role add team", "role add audit", "role grant-right audit audit", "user add dan --role root --role team --cert-out "+filepath.Join(a.dir, "dan"))
	testproc.Run(t, a.dir, "cp", "dan/dan.pem", "dan/dan-key.pem", ".")

	p := launchBrowser(t, a.browserSetup([]string{m.url}, "dan")).open(t, m.url+"/console/#access")
	p.click("button", "edit roles of dan")
	for _, role := range []string{"audit", "root", "team"} {
		p.click("checkbox", "^ ?"+role+"$")
	}
	p.awaitText("revoke-role dan team", "locks you out")
	p.submit()
	m.await("the last step", func() bool { return !strings.Contains(m.run("user", "get", "dan"), "root") })
	m.wantRoles("dan", "audit")
}

func TestDeleteRole_newHolder(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	p := sharedBrowser(t).open(t, m.url+"/console/#access")
	p.click("button", "delete role readers")
	p.awaitText("user alice: loses read on keys under /config/")
	p.typeClusterName()

	m.runAll("user add bob --no-password --role readers")
	p.submit()
	p.awaitText(changedMeanwhile, "user bob: loses read")
	m.wantRoles("bob", "readers")

	p.submit()
	p.awaitText("deleted role readers")
	p.assertNoErrors()
}

func TestAccess_spaces(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("role", "add", "web ")
	m.run("user", "add", " alice", "--no-password", "--role", "web ")
	p := sharedBrowser(t).open(t, m.url+"/console/#access")
	p.awaitElementText("[aria-label=Users] td :is(b, .badge)", `\x20alice web\x20`)

	p.click("button", "add a permission to web")
	p.fill("textbox", "^key$", " /web/")
	p.awaitText(`user \x20alice: gains read on keys under \x20/web/`)
	p.submit()
	p.awaitElementText("[aria-label=Roles] li", `read keys under \x20/web/ Remove`)

	p.fill("combobox", "^user$", `\x20alice`)
	p.fill("textbox", "^key$", "/web/a")
	p.awaitText(`No. \x20alice cannot read /web/a`)
	p.fill("textbox", "^key$", " /web/a")
	p.awaitText(`Yes. \x20alice can read \x20/web/a, through role web\x20`)
	p.reviewScreenshots("access-spaces")
	p.assertNoErrors()
}

// The page and its answer follow the cluster, and say so when they cannot.
func TestAccess_current(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	p := sharedBrowser(t).open(t, m.url+"/console/#access?who=alice&do=write&key=/x")
	p.awaitText("No. alice cannot write /x")
	p.fill("searchbox", "filter users", "ali")

	m.run("user", "grant-role", "alice", "root")
	p.awaitText("Yes. alice can write /x, through role root")
	p.awaitElementText("[aria-label=Users] .badge.name", "readers root")
	if focused := eval[string](p, `document.activeElement.value ?? ''`); focused != "ali" {
		t.Errorf("the filter has lost the focus to an element with the value %q", focused)
	}

	m.kill()
	p.awaitText("not updated since")
	p.await("the answer to be withdrawn", func() bool { return !strings.Contains(p.text(), "Yes. alice") })
	p.assertNoErrors()
}

// These cases share a cluster with the built-in CA.
func TestCertificates_changes(t *testing.T) {
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	m := members[0]
	b := launchBrowser(t, a.browserSetup([]string{m.url}, "root"))
	for _, c := range []struct {
		name string
		run  func(*testing.T, *member, *page)
	}{
		{"canceled client", canceledClient},
		{"token used meanwhile", tokenUsedMeanwhile},
		{"deleted user", credentialsOfDeletedUser},
		{"silent member", usesOfSilentMember},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := b.open(t, m.url+"/console/#certificates")
			p.awaitText("last seen")
			c.run(t, m, p)
			p.assertNoErrors()
		})
	}
}

func canceledClient(t *testing.T, m *member, p *page) {
	p.click("button", "add a client")
	p.fill("textbox", "^user$", "canceled")
	p.fill("textbox", "^prefix 1$", "/web/")
	p.awaitText("gains read and write")

	p.holdRequests("access/list")
	p.submit()
	p.awaitHeld()
	p.callOn("button", "^cancel$", `function() { this.click(); }`) // p.click would wait until the form is no longer busy
	p.releaseRequests()

	// The first request would be complete before this one.
	p.click("button", "add a client")
	p.fill("textbox", "^user$", "added")
	p.fill("textbox", "^prefix 1$", "/web/")
	p.submit()
	p.awaitText("join token for added")
	if all := m.run("user", "list") + m.run("role", "list") + m.run("join-token", "list"); strings.Contains(all, "canceled") {
		t.Errorf("the cluster has a part of the canceled client:\n%s", all)
	}
}

// addWithToken adds a user, and returns a function that uses its join token.
func addWithToken(t *testing.T, m *member, user string) (use func()) {
	dir := t.TempDir()
	m.run("user", "add", user, "--read", "/a/", "--join-token", filepath.Join(dir, "token"))
	return func() {
		testproc.Run(t, dir, conclave(t, "cert", "request", "--join-token-file", "token", "--out", "out")...)
	}
}

func tokenUsedMeanwhile(t *testing.T, m *member, p *page) {
	use := addWithToken(t, m, "quick")
	p.click("button", "revoke the join token for quick") // the page finds it without a reload
	p.typeClusterName()

	use()
	p.submit()
	p.awaitText(changedMeanwhile, "its certificate stays valid", "cert revoke --user quick")
	p.wantNoSubmit()
}

func credentialsOfDeletedUser(t *testing.T, m *member, p *page) {
	addWithToken(t, m, "gone")()
	m.run("join-token", "create", "--user", "gone", "--out", "-")
	if err := m.post("auth/user/delete", map[string]string{"name": "gone"}, new(struct{})); err != nil { // as etcdctl does
		t.Fatal(err)
	}

	eval[string](p, `location.hash = '#certificates?name=gone'`)
	p.awaitText("no matching certificates", "user deleted (1)")
	states := eval[[]string](p, `[...document.querySelectorAll('[aria-label="Join tokens"] tr')]
		.filter(row => row.cells[0].textContent === 'gone').map(row => row.cells[1].textContent).sort()`)
	if len(states) != 2 || states[0] != "Revoked" || !strings.HasPrefix(states[1], "Used ") {
		t.Errorf("the tokens are %q, want one revoked without a time, and one used", states)
	}
	p.reviewScreenshots("certificates-deleted")

	list := m.run("join-token", "list")
	if strings.Count(list, ", revoked ") != 1 || !strings.Contains(list, "revoked at an unknown time") {
		t.Errorf("join-token list prints:\n%s", list)
	}
}

func usesOfSilentMember(_ *testing.T, _ *member, p *page) {
	eval[string](p, `{
		const send = fetch;
		fetch = async (url, request) => {
			const response = await send(url, request);
			if (!url.endsWith('certificates/list')) return response;
			const {certificates} = await response.json();
			return Response.json({certificates: certificates.map(c => ({...c, use: 'unknown', seen: undefined}))});
		};
		location.hash = '#certificates?name=root' }`)
	p.awaitText("a member did not respond")
	p.awaitElementText(`[aria-label=Clients] tr:first-child [data-head="Last seen"]`, "unknown")
}

// If no certificate depends on the old CAs, the request that lists such certificates retires the CAs.
func TestRetireCAs_onlyWhenConfirmed(t *testing.T) {
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	m := members[0]
	m.run("cert", "ca", "rotate")
	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/#certificates")

	p.click("button", "^retire old cas$")
	p.awaitText("will no longer be trusted")
	for _, url := range p.requestedURLs() {
		if strings.HasSuffix(url, "ca/retire") {
			t.Error("the page sent ca/retire before the confirmation")
		}
	}

	p.typeClusterName()
	p.submit()
	p.awaitText("retired the old CAs")
	p.assertNoErrors()
}
