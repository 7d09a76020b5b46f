package console_test

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/test/testissuer"
	"github.com/conclave-kv/conclave/test/testproc"
)

// The console shows a login rule at each stage, from its logins to the deletion of its user.
func TestLoginRules_shown(t *testing.T) {
	const markup = `<img src=x onerror="throw 1">`
	const pod = "system:serviceaccount:shop:checkout"
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	m := members[0]
	issuer := testissuer.New(t)
	write := func(name, text string) string {
		if err := os.WriteFile(a.file(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return a.file(name)
	}

	m.run("user", "add", "shop", "--no-password")

	setRule := slices.Concat(m.clientFlags, []string{"login-rule", "set", "--issuer", issuer.URL, "--audience", testissuer.Audience, "--ca-file", write("issuer.pem", issuer.CA)})
	m.await("the feature level of login rules", func() bool {
		_, err := testproc.Try("", "", conclave(t, slices.Concat(setRule, []string{"--user", "shop", "--max-certificates", "2", "pods", "sub=" + pod})...)...)
		return err == nil
	})
	testproc.Run(t, "", conclave(t, slices.Concat(setRule, []string{"--user", "root", "--allow-root", "--lifetime", "90m", "admins", "sub=" + markup, "team=ops"})...)...)

	login := func(claims map[string]any) error {
		_, err := testproc.Try("", "", conclave(t, "--endpoints", m.url, "--cacert", a.file("ca.pem"),
			"cert", "request", "--id-token-file", write("token", issuer.Token(claims)), "--out", t.TempDir())...)
		return err
	}

	for _, claims := range []map[string]any{{"sub": pod, "n": 1}, {"sub": pod, "n": 2}, {"sub": markup, "team": "ops"}} {
		if err := login(claims); err != nil {
			t.Fatal(err)
		}
	}
	if login(map[string]any{"sub": "mallory\u202e"}) == nil {
		t.Fatal("a token without a rule was accepted")
	}

	b := launchBrowser(t, a.browserSetup([]string{m.url}, "root"))
	p := b.open(t, m.url+"/console/#certificates")
	p.awaitElementText(".login-rules td", fmt.Sprintf("admins root Root allowed %[1]s Audience: conclave sub=%[2]s team=ops 90 minutes 1 of 10,000 "+
		"pods shop %[1]s Audience: conclave sub=%[3]s 1 day 2 of 2 At the limit", issuer.URL, markup, pod))
	p.click("button", "^2 of 2$")
	p.awaitElementText(".issued-by", "login rule pods for "+pod+" login rule pods for "+pod)

	p.click("button", "revoke the certificate of shop")
	p.fill("textbox", "cluster name", "shop-production")
	p.click("button", "^revoke certificate$")
	p.awaitText("login rule pods lets the caller obtain a new certificate", "login-rule remove pods", "1 of 2")
	p.awaitElementText(".issued-by", "login rule pods for "+pod) // the filter is kept

	eval[string](p, `location.hash = '#audit?method=conclave-join/'`)
	p.awaitText("root logged in with an OIDC token under rule admins", "tried to log in", `team="ops"`, "unverified claims", `sub="mallory\xe2\x80\xae"`, "rule pods: sub is")

	p.click("link", "^users and roles$")
	p.click("button", "delete user shop")
	p.awaitText(`login rule "pods" is removed`)
	p.fill("textbox", "cluster name", "shop-production")
	p.callOn("dialog", "delete user shop", `function() { this.querySelector('[type=submit]').click(); }`)
	p.awaitText("deleted user shop")
	eval[string](p, `location.hash = '#certificates?rule=pods'`)
	p.awaitText("valid (0)", "revoked (2)")
	p.awaitElementText(".login-rules b", "admins")
	p.assertNoErrors()

	if *allVariants {
		for name, place := range map[string]string{"login-rules": "certificates?state=all", "login-audit": "audit?method=conclave-join/"} {
			p := b.open(t, m.url+"/console/#"+place)
			p.awaitText("admins")
			p.screenshots(name)
		}
	}
}

// The inventory is as full as logins can make it. All of their certificates expire within the hour.
func TestLoginRules_manyCertificates(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).openWithScript(t, `const send = fetch, now = Math.floor(Date.now() / 1000);
		window.lists = 0;
		fetch = async (url, request) => {
			if (/ca\/status|join-tokens/.test(url)) return Response.json({});
			if (!url.endsWith('certificates/list')) return send(url, request);
			lists++;
			const certificates = Array.from({length: 49000}, (_, i) => ({serial: (i + 1).toString(16), profile: 'client', subject: 'shop',
				issued: String(now - 82800), not_after: String(now + 3000 + i % 600), login_rule: 'rule' + i % 7, by: 'login rule rule' + i % 7 + ' for pod web-' + i}));
			certificates.push({serial: 'fffff', profile: 'client', subject: 'alice', issued: String(now), not_after: String(now + 86400)});
			return Response.json({certificates, login_rules: Array.from({length: 7}, (_, i) => ({certificates: 7000,
				rule: {name: 'rule' + i, user: 'shop', issuer: 'https://issuer.example', audience: 'conclave', claims: {sub: 's'}, lifetime_seconds: '86400', max_certificates: 10000}}))});
		}`, m.url+"/console/#certificates")

	p.awaitText("due for renewal (0)", "25 of 49,001", "all logins are refused")
	p.click("button", "^show more$")
	p.awaitText("125 of 49,001")
	if n := eval[int](p, `document.querySelectorAll('.issued-by').length`); n != 125 {
		t.Errorf("the page has %d rows of certificates", n)
	}

	p.click("button", "^7,000 of 10,000$")
	p.awaitText("25 of 7,000")
	p.fill("searchbox", "filter certificates", "web-48993")
	p.awaitElementText(".issued-by", "login rule rule0 for pod web-48993")

	p.fill("searchbox", "filter certificates", "")
	p.callOn("combobox", "^login rule$", `function() { this.selectedIndex = 1; this.dispatchEvent(new Event('change')); }`)
	p.awaitText("alice", "valid (1)")

	if n, refreshes := eval[int](p, `lists`), eval[int](p, `Math.floor(performance.now() / 10000)`); n > 1+refreshes {
		t.Errorf("the page requested the list %d times, but it is refreshed only every 10 seconds", n)
	}
	p.assertNoErrors()
}
