package console_test

import (
	"testing"

	"github.com/chromedp/chromedp"
)

func TestSignIn_byCertificate(t *testing.T) {
	a := newAuthority(t)
	m, _ := a.launchMember()
	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/")
	p.awaitText("root (by certificate)", "m1")
	p.assertOnlyRequested(m.url)
	p.assertNoErrors()
}

func TestSignIn_byPassword(t *testing.T) {
	a := newAuthority(t)
	m, console := a.launchMember()
	p := launchBrowser(t, a.browserSetup(nil)).open(t, console+"/console/#leases")
	without := eval[int](p, `fetch('/v3/kv/range', {method: 'POST', headers: {'Content-Type': 'application/json'}, body: '{"key":"AA=="}'}).then(r => r.status)`)
	if without < 400 {
		t.Errorf("without a login a call got %d", without)
	}

	sign := func(password string) {
		p.fill("textbox", "^name$", "root")
		p.fill("textbox", "^password$", password)
		p.click("button", "^sign in$")
	}

	sign("guessed")
	p.await("a refusal", func() bool { return p.hasElement("alert", "") })

	sign("secret-of-root")
	p.awaitText("root", "sign out", "locks and elections")
	p.assertOnlyRequested(console)
	p.assertNoErrors()

	p.do(chromedp.Reload())
	p.await("a new login prompt, because the session was only in memory", func() bool { return p.hasElement("textbox", "^password$") })

	m.run("auth", "disable")
	p.do(chromedp.Reload())
	p.awaitText("only while authentication is enabled")
}
