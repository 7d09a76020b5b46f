package console_test

import (
	"crypto/x509"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

const (
	privateKey   = "/payroll/salaries"
	privateValue = "confidential"
)

func (p *page) signInAs(name, password string) {
	p.t.Helper()
	p.fill("textbox", "^name$", name)
	p.fill("textbox", "^password$", password)
	p.click("button", "^sign in$")
}

// editPrivateKey leaves an unsaved edit on a page that shows privateKey.
func (p *page) editPrivateKey() {
	p.t.Helper()
	p.awaitText(privateValue)
	p.click("button", "^edit$")
	p.fill("textbox", "^value", privateValue+" draft")
}

// awaitSessionEnded waits for the sign-in dialog, and checks that nothing of the previous session is left.
func (p *page) awaitSessionEnded(m *member) {
	p.t.Helper()
	p.await("the sign-in dialog", func() bool { return p.hasElement("textbox", "^password$") })

	left := eval[string](p, `location.href + document.documentElement.outerHTML + document.querySelector('textarea')?.value`)
	if strings.Contains(left, "payroll") || strings.Contains(left, privateValue) {
		p.t.Fatalf("the page still has the previous user's key:\n%s", left)
	}
	m.await("the watches to be canceled", func() bool { return m.metricValue("etcd_debugging_mvcc_watcher_total") == "0" })
}

func TestSignOut_endsEverything(t *testing.T) {
	a := newAuthority(t)
	m, console := a.launchMember()
	m.set(privateKey, privateValue)
	m.run("user", "add", "eve:first-password")
	m.run("user", "grant-role", "eve", "root")
	address := "/console/#keys?key=" + privateKey

	p := launchBrowser(t, a.browserSetup(nil)).open(t, console+address)
	p.signInAs("eve", "first-password")
	p.editPrivateKey()
	p.click("button", "^sign out$")
	p.awaitSessionEnded(m)

	// The same user returns to the same key, without the draft.
	p.signInAs("eve", "first-password")
	p.editPrivateKey()

	testkit.Must(t, m.post("auth/user/changepw", map[string]string{"name": "eve", "password": "second-password"}, nil))
	p.awaitSessionEnded(m)
	p.awaitText("your session has expired")

	p.signInAs("root", "secret-of-root")
	p.awaitText("sign out")
	if hash := eval[string](p, `location.hash`); strings.Contains(hash, "salaries") {
		t.Errorf("another user is at %s", hash)
	}

	eval[any](p, `location.hash = 'keys?key=`+privateKey+`'`)
	p.awaitText(privateValue)
	if eval[bool](p, `Boolean(document.querySelector('textarea')?.value.includes('draft'))`) {
		t.Error("another user has got the draft")
	}
	p.assertNoErrors()
}

func TestSession_expiryKeepsDrafts(t *testing.T) {
	a := newAuthority(t)
	m, console := a.launchMember()
	m.set(privateKey, privateValue)
	m.run("user", "add", "eve:first-password")
	m.run("user", "grant-role", "eve", "root")

	p := launchBrowser(t, a.browserSetup(nil)).open(t, console+"/console/#keys?key="+privateKey)
	p.signInAs("eve", "first-password")
	p.awaitText(privateValue)
	p.click("button", "^new key$")
	p.fill("textbox", "^key$", "/payroll/bonus")
	p.fill("textbox", "^value", "new draft")
	eval[any](p, `location.hash = 'keys?prefix=/payroll/&key=`+privateKey+`'`)
	p.editPrivateKey()

	testkit.Must(t, m.post("auth/user/changepw", map[string]string{"name": "eve", "password": "second-password"}, nil))
	p.awaitSessionEnded(m)
	p.signInAs("eve", "second-password")

	p.awaitText("these are your unsaved changes")
	p.click("button", "^save$")
	p.awaitText("saved at revision")
	p.click("button", "^resume the new key$")
	p.click("button", "^create key$")

	m.await("both drafts to be stored", func() bool {
		stored := m.run("get", "--prefix", "/payroll/")
		return strings.Contains(stored, "/payroll/bonus\nnew draft") && strings.Contains(stored, privateValue+" draft")
	})
	p.assertNoErrors()
}

func TestSignOut_byCertificate(t *testing.T) {
	a := newAuthority(t)
	m, _ := a.launchMember()
	m.set(privateKey, privateValue)
	m.run("user", "add", "sam", "--no-password", "--role", "root")
	a.issue("sam", &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})

	p := launchBrowser(t, a.browserSetup([]string{m.url}, "sam")).open(t, m.url+"/console/#keys?key="+privateKey)
	p.editPrivateKey()
	p.click("button", "^switch user$")
	p.awaitSessionEnded(m)

	p.click("button", "^cancel$")
	p.awaitText("sam (by certificate)", privateValue)

	m.run("user", "delete", "sam")
	p.awaitSessionEnded(m)
	p.assertNoErrors()
}
