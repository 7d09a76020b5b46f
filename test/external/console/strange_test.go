package console_test

import (
	"path/filepath"
	"strings"
	"testing"

	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// Binary and invisible bytes are made visible, and an edit preserves them.
func TestValues_bytes(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	put := func(key, value []byte) {
		if err := m.post("kv/put", map[string][]byte{"key": key, "value": value}, nil); err != nil {
			t.Fatal(err)
		}
	}

	key := []byte("/odd/\xff\x00\x1b[2J\u202eend")
	put(key, []byte("red\x00\x07\xfe\u202egreen"))
	put([]byte("/odd/large"), []byte(strings.Repeat("0123456789abcde\n", 1<<16)))

	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/odd/")
	p.awaitText(`\xff\x00\x1b[2J\xe2\x80\xaeend`, "2 keys")
	p.click("link", "end$")
	p.click("button", "^text$")
	p.awaitText(`red\x00\x07\xfe\xe2\x80\xaegreen`)

	p.click("button", "^edit$")
	p.click("button", "^escaped$")
	p.fill("textbox", "^value$", `blue\x00\x07\xfe\xe2\x80\xaegreen`)
	p.click("button", "^save$")
	p.awaitText("saved at revision")
	var got struct{ KVs []struct{ Value []byte } }
	if err := m.post("kv/range", map[string][]byte{"key": key}, &got); err != nil || len(got.KVs) != 1 || string(got.KVs[0].Value) != "blue\x00\x07\xfe\u202egreen" {
		t.Errorf("after the edit: %v %q", err, got.KVs)
	}

	p.click("link", "^large$")
	p.awaitText("showing the first part of 1.0 mb", "show more")
	if size := eval[int](p, `document.querySelector('.value pre').textContent.length`); size > 1<<17 {
		t.Errorf("%d characters of a large value are shown at once", size)
	}
	p.assertNoErrors()
}

// No view renders a name's control or bidirectional characters, in text or labels. Values keep their line breaks.
func TestNames_escaped(t *testing.T) {
	const name, shown = "\u202etoor\x1b\n\u200b", `\xe2\x80\xaetoor\x1b\x0a\xe2\x80\x8b`
	m := launchMembers(t, 1, "http", func(int) []string {
		return []string{"--initial-cluster-token", "shop", "--audit-log", filepath.Join(t.TempDir(), "audit.log")}
	})[0].awaitReady()
	m.run("user", "add", name, "--no-password")
	m.run("role", "add", name)
	m.run("user", "grant-role", name, name)
	m.set("json", "{\"a\": \"\u202eb\"}")
	m.set("tabs", "a:\n\tb\n")

	p := sharedBrowser(t).open(t, m.url+"/console/#audit")
	check := func(texts ...string) {
		t.Helper()
		p.awaitText(texts...)
		if raw := eval[[]string](p, `document.body.outerHTML.match(/.{0,40}[\u202e\u200b\x1b]/g) ?? []`); len(raw) > 0 {
			t.Errorf("not escaped: %q", raw)
		}
	}

	check(shown, "added role "+shown)
	eval[string](p, `location.hash = '#keys?key=json'`)
	check(`"a": "\xe2\x80\xaeb"`)
	eval[string](p, `location.hash = '#keys?key=tabs'`)
	check("a:\n\tb")

	p.click("link", "^users and roles$")
	p.fill("combobox", "^user$", shown)
	p.fill("textbox", "^key$", "k")
	check(shown + " cannot read k")

	p.click("button", "^delete role")
	check("Delete role " + shown)
	p.fill("textbox", "cluster name", "shop")
	p.callOn("button", "^delete role", `function() { if (this.type !== 'submit' || this.disabled) return false; this.click(); return true; }`)
	check("Deleted role " + shown)
	p.assertNoErrors()
}

// A page that cannot keep up with the changes reloads the keys, and ends up with the current state.
func TestKeys_watchFallsBehind(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("put", "/fast/first", "1")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/fast/")
	p.awaitText("first", "live")

	// Block the page while the changes are written.
	eval[bool](p, `(async () => {
		const ask = new XMLHttpRequest();
		for (let i = 0; i < 60; i++) {
			ask.open('POST', '/v3/kv/txn', false);
			ask.setRequestHeader('Content-Type', 'application/json');
			ask.send(JSON.stringify({success: Array.from({length: 100}, (_, j) => ({request_put: {key: btoa('/fast/' + (i * 100 + j)), value: ''}}))}));
		}
		return ask.status === 200;
	})()`)

	m.run("put", "/fast/!", "1")
	p.awaitText("changes are arriving too fast to show individually", "6,002 keys")
	p.await("the newest key", func() bool { return p.hasElement("link", "^!$") })
	p.assertNoErrors()
}

// openWithScript opens a URL in a tab that runs a script before the page's own scripts.
func (b *browser) openWithScript(t *testing.T, script, url string) *page {
	t.Helper()
	p := b.open(t, "about:blank")
	if _, err := chromedp.Call(p.ctx, cdppage.AddScriptToEvaluateOnNewDocument, cdppage.AddScriptToEvaluateOnNewDocumentParams{Source: script}); err != nil {
		t.Fatal(err)
	}
	p.do(chromedp.Navigate(url))
	return p
}

// The page reports a member's clock skew. The browser's clock has no effect.
func TestClocks_off(t *testing.T) {
	members := launchMembers(t, 2, "http", nil)
	for _, m := range members {
		m.awaitReady()
	}

	// The test cannot set one member's clock, so it alters a response to put m2 three seconds ahead.
	p := sharedBrowser(t).openWithScript(t, `const ask = fetch; fetch = async (...request) => {
		const answer = await ask(...request);
		if (!String(request[0]).includes('overview')) return answer;
		const told = await answer.json();
		for (const m of told.members) for (const p of m.raft?.peers ?? []) p.clock_skew_seconds = 3;
		return new Response(JSON.stringify(told), answer);
	}`, members[0].url+"/console/#cluster")
	p.awaitText("3.000 s ahead")

	// This browser's clock is about four months ahead.
	a := newAuthority(t)
	secure, _ := a.launchMember() // its certificate is valid for a day
	skewedPage := launchBrowser(t, a.browserSetup([]string{secure.url}, "root")).openWithScript(t,
		`const tell = Date.now; Date.now = () => tell() + 1e10;`, secure.url+"/console/#cluster")
	skewedPage.awaitText("m1")
	skewedPage.await("the certificate's expiry according to the member's clock", func() bool {
		text := skewedPage.text()
		return strings.Contains(text, "in 24 hours") || strings.Contains(text, "in 1 day") || strings.Contains(text, "tomorrow")
	})
	if strings.Contains(skewedPage.text(), "months ago") {
		t.Error("a certificate is shown as expired because of the browser's clock")
	}
}
