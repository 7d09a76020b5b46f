package console_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/conclave-kv/conclave/test/testproc"
)

// secretValue is the value of a key, and a password. No right reveals it.
const secretValue = "not-for-administrators"

// changeButtons matches the names of all buttons that change users, roles or credentials.
const changeButtons = "^(add|edit|change|delete|remove|revoke|retire)"

// recordResponses is a script that keeps every response of the gateway in window.responses.
const recordResponses = `window.responses = [];
	const original = fetch;
	fetch = async (...request) => {
		const response = await original(...request);
		responses.push({url: response.url, ok: response.ok, body: await response.clone().text()});
		return response;
	}`

// addUserWithRight adds a user whose only role has the same name and one right, and issues its certificate.
func (m *member) addUserWithRight(a *authority, user, right string) {
	m.t.Helper()
	m.run("role", "add", user)
	m.run("role", "grant-right", user, right)
	m.run("user", "add", user, "--no-password", "--role", user)
	m.run("cert", "issue", user, "--out", a.dir)
}

// openWithRight opens the console as the user sam, who has one right. The cluster has something for every page.
func openWithRight(t *testing.T, right string) (*member, *page) {
	t.Helper()
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	m := members[0]
	m.withReaders()
	m.addUserWithRight(a, "sam", right)
	m.run("user", "add", "bob:"+secretValue)
	m.run("join-token", "create", "--user", "alice", "--out", a.file("alice.token"))

	lease := strings.Fields(m.run("lease", "grant", "600"))[1]
	m.run("put", "/config/password", secretValue, "--lease", lease)
	m.run("snapshot", "take")

	b := launchBrowser(t, a.browserSetup([]string{m.url}, "sam"))
	return m, b.openWithScript(t, recordResponses, m.url+"/console/")
}

// awaitMenu waits until the menu has exactly these entries.
func (p *page) awaitMenu(entries ...string) {
	p.t.Helper()
	p.awaitElementText("nav[aria-label=Console] a", strings.Join(entries, " "))
}

// visitReadOnly opens a page from the menu, waits for its content, and checks that it offers no change.
func (p *page) visitReadOnly(entry string, texts ...string) {
	p.t.Helper()
	p.click("link", "^"+entry+"$")
	p.awaitText(texts...)
	p.await(entry+" to load", func() bool { return !strings.Contains(p.text(), "Loading") })
	if p.hasElement("button", changeButtons) {
		p.t.Errorf("%s offers a change:\n%s", entry, p.text())
	}
}

// assertHarmlessResponses fails the test if a request failed, or a response has a value or a credential.
func (p *page) assertHarmlessResponses() {
	p.t.Helper()
	responses := eval[[]struct {
		URL  string
		OK   bool
		Body string
	}](p, `responses`)
	if len(responses) == 0 {
		p.t.Fatal("no response was recorded")
	}

	secrets := []string{secretValue, base64.StdEncoding.EncodeToString([]byte(secretValue)), "$2a$", "PRIVATE KEY"}
	for _, r := range responses {
		if !r.OK {
			p.t.Errorf("%s failed: %s", r.URL, r.Body)
		}
		for _, secret := range secrets {
			if strings.Contains(r.Body, secret) {
				p.t.Errorf("%s returned %q: %s", r.URL, secret, r.Body)
			}
		}
	}
}

func TestRights_operate(t *testing.T) {
	_, p := openWithRight(t, "operate")
	p.awaitMenu("Cluster", "Backups")
	p.visitReadOnly("cluster", "healthy: 1 of 1", "sam (by certificate)")
	p.reviewScreenshots("operate")

	// The address of any other page leads to the front page.
	for _, address := range []string{"keys?key=/config/password", "leases", "access", "certificates", "audit"} {
		p.visitReadOnly("backups", "restorable to")
		eval[string](p, `location.hash = '#`+address+`'`)
		p.awaitText("healthy: 1 of 1")
	}

	p.assertHarmlessResponses()
	p.assertNoErrors()
}

func TestRights_audit(t *testing.T) {
	m, p := openWithRight(t, "audit")
	m.run("login-rule", "set", "--issuer", "https://127.0.0.1:1", "--audience", "conclave", "--user", "alice", "pods", "sub=shop")

	p.awaitMenu("Cluster", "Users and roles", "Certificates", "Backups", "Audit log")
	p.visitReadOnly("cluster", "healthy: 1 of 1", "renews automatically")
	p.visitReadOnly("backups", "restorable to")

	p.visitReadOnly("users and roles", "bob", "readers")
	p.fill("combobox", "^user$", "alice")
	p.fill("textbox", "^key$", "/config/password")
	p.awaitText("alice can read /config/password")
	p.reviewScreenshots("audit-access")

	p.visitReadOnly("certificates", "last seen", "unused", "sub=shop", "renews automatically")
	p.awaitElementText("[aria-label=Members] :is(button, .warn), [aria-label=CAs]", "")
	p.reviewScreenshots("audit-certificates")

	p.visitReadOnly("audit log", "wrote /config/password")

	p.assertHarmlessResponses()
	p.assertNoErrors()
}

// A user who has a right and a permission gets the pages of both, until the right is revoked.
func TestRights_revokedWhilePageIsOpen(t *testing.T) {
	m, p := openWithRight(t, "audit")
	m.run("user", "grant-role", "sam", "readers")
	p.do(chromedp.Reload())
	p.awaitMenu("Cluster", "Keys", "Leases", "Users and roles", "Certificates", "Backups", "Audit log")
	p.visitReadOnly("backups", "restorable to")

	m.run("role", "revoke-right", "sam", "audit")
	p.click("link", "^users and roles$")
	p.awaitText("your permissions have changed")
	p.awaitMenu("Cluster", "Keys", "Leases", "Backups")
	p.assertNoErrors()
}

// grantRight grants the role readers a right, after the dialog has shown the description.
func (p *page) grantRight(right, description string) {
	p.t.Helper()
	p.click("button", "add a right to readers")
	p.callOn("combobox", "^right", `function() { this.value = '`+right+`'; this.dispatchEvent(new Event('input', {bubbles: true})); return true; }`)
	p.awaitText(description, "role grant-right readers "+right)
	p.reviewScreenshots("grant-" + right)
	p.click("button", "^add a right$")
}

func TestRights_granted(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady().awaitRevisionTimes()
	m.withReaders()
	p := sharedBrowser(t).open(t, m.url+"/console/#access")

	for right, description := range map[string]string{"operate": "diagnose the cluster", "audit": "read users, roles"} {
		p.grantRight(right, description)
		p.awaitText("role readers has the right " + right)
		if got := m.run("role", "get", "readers"); !strings.Contains(got, right) {
			t.Errorf("the role is now:\n%s", got)
		}
	}
	p.assertNoErrors()
}
