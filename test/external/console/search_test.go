package console_test

import (
	"crypto/x509"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"
)

var searchedKeys = flag.Int("search-keys", 3000, "keys that TestSearch_bounded searches, from 3,000 to 1,000,000")

// observeRanges counts the bytes that a page reads by range requests. While window.hold is set,
// requests for more than 100 keys wait until they are canceled.
const observeRanges = `window.received = 0; const send = fetch; fetch = async (url, request) => {
	if (!String(url).endsWith('kv/range')) return send(url, request);
	if (window.hold && JSON.parse(request.body).limit > 100) {
		await new Promise(resolve => request.signal.addEventListener('abort', resolve));
	}
	const response = await send(url, request);
	window.received += (await response.clone().arrayBuffer()).byteLength;
	return response;
}`

func (p *page) find(text string) {
	p.t.Helper()
	p.fill("searchbox", "^name contains$", text)
	p.click("button", "^find$")
}

// A search shows progress, can be stopped and continued, and pauses at its limit of matches.
func TestSearch_bounded(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.put(*searchedKeys-1, func(i int) (string, string) { return fmt.Sprintf("/many/%07d", i), "value" })
	m.set("/many/z/Needle.txt", "found it")
	p := sharedBrowser(t).openWithScript(t, observeRanges, m.url+"/console/#keys?prefix=/many/z")
	p.fill("searchbox", "^key prefix$", "/many/")
	p.awaitText("0000001")

	eval[bool](p, `window.hold = true`)
	p.find("needle.")
	p.awaitText("searching: 0 matches in 100 of")
	p.click("button", "^stop$")
	p.awaitText("paused: 0 matches in 100 of")
	if p.hasElement("button", "delete these keys") {
		t.Error("a search offers to delete the whole prefix")
	}

	eval[bool](p, `window.hold = false`)
	began := time.Now()
	p.click("button", "^continue$")
	for status := ""; !strings.HasPrefix(status, "1 match in"); { // a slow machine only has to make progress
		before := status
		p.await("progress", func() bool {
			status = eval[string](p, `document.querySelector('.search-status span').textContent`)
			return status != before
		})
	}
	t.Logf("searched %d keys in %v, and read %d bytes", *searchedKeys, time.Since(began), eval[int](p, `received`))
	p.awaitText("/many/z/Needle.txt", "found it")

	p.find("/000")
	p.awaitText("paused: 200 matches in 200 of")
	p.click("button", "^continue$")
	p.awaitText("paused: 400 matches in 400 of", "/many/0000200", "/many/0000399")

	p.fill("searchbox", "^key prefix$", "/many/0000")
	p.find("0.0") // not a pattern
	p.await("no match", func() bool { return strings.Contains(p.text(), `contains "0.0"`) })
	p.assertNoErrors()
}

// A user who cannot read all keys finds those in the permitted ranges, each once.
func TestSearch_withinPermissions(t *testing.T) {
	a := newAuthority(t)
	m, _ := a.launchMember()
	a.issue("alice", &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	for _, key := range []string{"/a/db", "/a/b/db", "/private/db", "/single/db", "/single/db2", "/z/db"} {
		m.set(key, "value")
	}

	for _, line := range []string{
		"user add alice --no-password", "role add reader", "user grant-role alice reader",
		"role grant-permission reader read /a/ --prefix", "role grant-permission reader read /a/b/ --prefix",
		"role grant-permission reader read /single/db", "role grant-permission reader read /z --from-key",
		"role grant-permission reader write /private/ --prefix",
	} {
		m.run(strings.Fields(line)...)
	}

	p := launchBrowser(t, a.browserSetup([]string{m.url}, "alice")).open(t, m.url+"/console/#keys?find=db")
	p.awaitText("4 matches in 4 keys that you can read")
	if got := eval[string](p, `[...document.querySelectorAll('.keys a')].map(a => a.textContent).join(' ')`); got != "/a/b/db /a/db /single/db /z/db" {
		t.Errorf("found %s", got)
	}
	p.assertNoErrors()
}

// Previews follow changes, and read a limited amount.
func TestPreviews_bounded(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("/small/a", "{\n  \"port\": 80\n}")
	m.set("/small/b", "\x00\x01")
	for i := range 8 {
		m.set(fmt.Sprint("/large/", i), strings.Repeat("x", 1<<20))
	}

	p := sharedBrowser(t).openWithScript(t, observeRanges, m.url+"/console/#keys?prefix=/small/")
	p.awaitText(`{ "port": 80 }`, "binary, 2 B")
	m.set("/small/a", "changed")
	p.awaitText("changed")

	p.fill("searchbox", "^key prefix$", "/large/")
	p.awaitText("previews paused")
	if received := eval[int](p, `received`); received > 7<<20 { // five values in base64
		t.Errorf("the page read %d bytes", received)
	}

	p.click("button", "^load more previews$")
	p.await("all previews", func() bool { return strings.Count(p.text(), "x…") == 8 })
	p.click("checkbox", "^previews$")
	p.await("no previews", func() bool { return p.hasElement("link", "^7$") && !strings.Contains(p.text(), "x…") })
	p.assertNoErrors()
}
