package console_test

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/conclave-kv/conclave/test/testproc"
)

// A certificate of the cluster's own CA is found and revoked.
func TestCertificates_revoked(t *testing.T) {
	m, a := launchDev(t)
	m.run("cert", "issue", "--profile", "client", "--cn", "alice", "--out", t.TempDir())
	m.run("cert", "issue", "--profile", "client", "--cn", "zoe", "--lifetime", "24h", "--out", t.TempDir()) // last by name, first by expiry

	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/#certificates?name=alice")
	p.awaitText("alice", "due for renewal (0)", "active", "conclave --endpoints "+m.url+" cert ca rotate")

	p.click("button", "revoke the certificate of alice")
	p.awaitText("conclave --endpoints "+m.url+" cert revoke", "its holder will need a new certificate", "stop working permanently")
	if strings.Contains(p.text(), "locks you out") {
		t.Error("the page warns of a lockout for another user's certificate")
	}

	p.fill("textbox", "cluster name", eval[string](p, `document.querySelector('dialog label b').textContent`))
	p.click("button", "^revoke certificate$")
	p.awaitText("revoked the certificate of alice")
	if list := m.run("cert", "list"); !strings.Contains(list, "revoked") {
		t.Errorf("the inventory has:\n%s", list)
	}

	p.fill("searchbox", "filter certificates", "")
	p.awaitText("zoe")
	expiries := eval[[]string](p, `[...document.querySelectorAll('[aria-label=Clients] [data-head=Expires] time')].map(e => e.dateTime)`)
	if len(expiries) != 2 || !slices.IsSorted(expiries) {
		t.Errorf("the certificates are not sorted by expiry: %v", expiries)
	}

	p.click("button", "revoke the certificate of root")
	p.awaitText("this change locks you out")
	p.assertNoErrors()
}

// Behind conclave console, the page knows exactly which certificate is in use.
func TestCertificates_inUse(t *testing.T) {
	p := sharedBrowser(t).open(t, printedLink(t, t.TempDir(), "dev", "--members", "1", "--dir", filepath.Join(t.TempDir(), "dev")))
	p.click("link", "^certificates$")
	p.click("button", "revoke the certificate of root")
	p.awaitText("this console uses this certificate", "this change locks you out", "conclave --context dev cert revoke")
	p.assertNoErrors()
}

// The command line accepts a join token whose file the browser wrote.
func TestCertificates_joinToken(t *testing.T) {
	m, a := launchDev(t)
	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/#certificates")
	dir := t.TempDir()
	if _, err := chromedp.Call(p.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir}); err != nil {
		t.Fatal(err)
	}

	p.click("button", "add a client")
	p.fill("textbox", "^user$", "carol")
	p.click("button", "^add client$")
	p.click("button", "download carol.token")
	p.await("the download", func() bool {
		info, err := os.Stat(filepath.Join(dir, "carol.token"))
		return err == nil && info.Size() > 0
	})

	p.runOfferedCommand(dir, "dialog")
	p.click("button", "^done$")
	p.awaitText("created a join token for carol", "used", "revoke")
	if list := m.run("cert", "list"); !strings.Contains(list, "carol") {
		t.Errorf("the inventory has:\n%s", list)
	}

	// The checksum covers random bytes, quoted as Go does.
	for _, sample := range []string{"a \"b\\", "\x00\a\b\t\n\v\f\r\x1b\x7f", "\xff\xc3(\xe2\x82\xed\xa0\x80\xc0\x80\xf4\x90\x80\x80", "é€😀\u0085\u00a0\u00ad\ufeff\ufffd\ue000\U000f0000"} {
		got := eval[string](p, fmt.Sprintf(`import('./jointoken.js').then(m => m.goQuote(Uint8Array.from(atob(%q), c => c.charCodeAt(0))))`, base64.StdEncoding.EncodeToString([]byte(sample))))
		if want := strconv.Quote(sample); got != want {
			t.Errorf("quoted as %s, want %s", got, want)
		}
	}
	p.assertNoErrors()
}

// Members come after the clients, with one row each. A removed one is last.
func TestCertificates_members(t *testing.T) {
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	url := members[0].url
	b := launchBrowser(t, a.browserSetup([]string{url}, "root"))
	openWith := func(script string) *page {
		return b.openWithScript(t, `const original = fetch; fetch = async (...request) => {
			const response = await original(...request);
			if (!String(request[0]).endsWith('certificates/list')) return response;
			const {certificates} = await response.json(), own = certificates.filter(c => c.member);
			`+script+`;
			window.listed = true;
			return Response.json({certificates});
		}`, url+"/console/")
	}

	p := openWith(`certificates.unshift({...own[0], member: '255', serial: 'ab'})`)
	p.await("the tile and the card", func() bool { return strings.Count(strings.ToLower(p.text()), "renews automatically") == 2 })
	p.click("link", "^certificates$")
	p.awaitElementText("[aria-label=Clients] td:first-child", "root")
	p.awaitElementText("[aria-label=Members] td", "m1 Renews automatically 2 certificates ff Removed 1 certificate")
	eval[bool](p, `document.querySelector('[aria-label=Members] details').open = true`)
	p.reviewScreenshots("certificates-removed")
	p.click("button", "revoke the peer certificate of m1")
	p.awaitText("issues itself a new one")
	p.assertNoErrors()

	for script, state := range map[string]string{
		`for (const c of own) c.issued -= 300 * 86400`: "renewal overdue",
		`for (const c of own) c.not_after -= 1`:        "renews automatically", // the member presents another one, from a file
	} {
		p = openWith(script)
		p.await("the inventory", func() bool { return eval[bool](p, `window.listed === true`) })
		p.awaitText("expires in 29 days", "next expiry in 29 days")
		p.click("link", "^certificates$")
		p.awaitText(state)
	}
}
