package console_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// awaitNoText waits until a text has left the page.
func (p *page) awaitNoText(text string) {
	p.t.Helper()
	p.await("the text "+text+" to disappear", func() bool { return !strings.Contains(p.text(), text) })
}

// countRequests returns how many requests of the page have had a path.
func (p *page) countRequests(path string) int {
	return len(slices.DeleteFunc(p.requestedURLs(), func(url string) bool { return !strings.HasSuffix(url, path) }))
}

func TestRefresh_backupsAfterCopy(t *testing.T) {
	store := filepath.Join(t.TempDir(), "store")
	m := launchMembers(t, 1, "http", func(int) []string {
		return []string{"--backup-to", store, "--backup-continuous", "--backup-max-loss", "1s"}
	})[0].awaitReady()
	m.run("snapshot", "take")
	m.set("k", "1")

	p := sharedBrowser(t).open(t, m.url+"/console/#backups")
	p.awaitText("now (revision 2)")
	p.click("button", "^copy$")

	testkit.Must(t, os.Rename(store, store+".moved"))
	testkit.Must(t, os.WriteFile(store, nil, 0o600))
	m.set("k", "2")
	p.awaitText("shipping is failing")
	p.awaitElementText("main .good", "")
	if !eval[bool](p, `document.activeElement.matches('.command button')`) {
		t.Error("the button Copy has lost the focus")
	}
	p.assertNoErrors()
}

func TestRefresh_leasesKeepWhatTheUserDid(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.grantLeases(1, 3)
	for id, host := range []string{"host-a", "host-b", "host-c"} {
		m.enqueue("app/leader", id+1, host)
	}

	p := sharedBrowser(t).open(t, m.url+"/console/#leases")
	p.awaitText("host-a")
	eval[bool](p, `{
		window.revokeThird = document.querySelector('[aria-label="Revoke lease 3"]');
		window.revokeFirst = document.querySelector('[aria-label="Revoke lease 1"]');
		const summary = document.querySelector('summary');
		summary.focus();
		summary.click();
		getSelection().selectAllChildren(document.querySelectorAll('details .key')[1]);
	} true`)

	m.run("lease", "revoke", "1")
	p.awaitNoText("host-a")
	state := eval[string](p, `[document.activeElement.tagName, document.querySelector('details').open, getSelection()].join(' ')`)
	if state != "SUMMARY true host-c" {
		t.Errorf("the focus, the details and the selection are now %q", state)
	}

	if eval[bool](p, `revokeFirst.isConnected`) {
		t.Error("the button of the revoked lease now belongs to another")
	}
	eval[bool](p, `revokeThird.click(), true`)
	p.awaitText("lease revoke 3")
	p.assertNoErrors()
}

// Requests that wait for a quorum must not use up the browser's connections, or the member seems not to respond.
func TestRefresh_leasesWithoutQuorum(t *testing.T) {
	members := launchMembers(t, 3, "http", nil)
	members[0].awaitReady().grantLeases(1, 20)
	p := sharedBrowser(t).open(t, members[0].url+"/console/#leases")
	p.awaitText("granted TTL")
	eval[bool](p, `new MutationObserver(() => { window.blamed = true; }).observe(document.getElementById('lost'), {childList: true}), true`)

	signal(t, syscall.SIGSTOP, members[1:]...)
	eval[bool](p, `import('./api.js').then(({call}) => {
		for (let i = 0; i < 8; i++) call('kv/range', {key: 'AA=='}).catch(() => {});
		return true;
	})`)
	p.awaitText("not updated since")
	if eval[bool](p, `window.blamed === true`) {
		t.Error("the page has said that the member is not responding")
	}

	signal(t, syscall.SIGCONT, members[1:]...)
	p.awaitElementText(".notice", "")
	p.awaitText("cluster healthy")
	p.assertNoErrors()
}

func TestRefresh_errorEndsWithRecovery(t *testing.T) {
	m := launchMembers(t, 1, "http", func(int) []string { return []string{"--audit-log", filepath.Join(t.TempDir(), "audit.log")} })[0].awaitReady()
	const failWhileBroken = `window.broken = true; const original = fetch; fetch = (...request) => {
		const fails = broken && /overview|lease|audit/.test(request[0]);
		return fails ? Promise.resolve(new Response('{"code": 14, "message": "out of order"}', {status: 503})) : original(...request);
	}`

	p := sharedBrowser(t).openWithScript(t, failWhileBroken, m.url+"/console/#keys")
	p.awaitText("cluster unknown")
	for _, view := range []string{"backups", "leases", "audit", "cluster"} {
		eval[string](p, `broken = true; location.hash = '`+view+`'`)
		p.awaitText("cannot load this page. out of order")
		eval[bool](p, `broken = false`)
		p.awaitNoText("out of order")
	}
	p.awaitText("cluster healthy")
	p.assertNoErrors()
}

func TestRefresh_onlyWhileShown(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/#leases")
	p.awaitText("there are no leases")
	p.click("link", "^cluster$")
	p.awaitText("healthy: 1 of 1")
	leaseRequests := p.countRequests("lease/leases")

	setHidden := func(hidden string) {
		eval[bool](p, `Object.defineProperty(document, 'hidden', {value: `+hidden+`, configurable: true});
			document.dispatchEvent(new Event('visibilitychange'))`)
	}
	setHidden("true")
	eval[bool](p, `fetch('icon.svg').then(() => true)`) // the earlier requests are recorded by now
	overviews := p.countRequests("overview/show")
	time.Sleep(2 * time.Second) // the front page would poll twice
	if n := p.countRequests("overview/show") - overviews; n > 0 {
		t.Errorf("the hidden tab sent %d requests", n)
	}

	setHidden("false")
	p.await("the page to poll again", func() bool { return p.countRequests("overview/show") > overviews+3 })
	if n := p.countRequests("lease/leases") - leaseRequests; n > 0 {
		t.Errorf("Leases sent %d requests after it was left", n)
	}
}

func TestRefresh_auditLog(t *testing.T) {
	m := launchMembers(t, 1, "http", func(int) []string { return []string{"--audit-log", filepath.Join(t.TempDir(), "audit.log")} })[0].awaitReady()
	m.set("/app/first", "1")
	p := sharedBrowser(t).open(t, m.url+"/console/#audit?key=/app/")
	p.click("button", "show full record")

	m.set("/app/second", "1")
	p.awaitText("there are newer records", `"rpc": `)
	p.click("button", "^show newer records$")
	p.awaitText("/app/second")
	p.awaitNoText("There are newer records")
	p.assertNoErrors()
}

func TestBackups_memberWithoutReport(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := openWithOverview(t, m, `overview.members.push({id: 'b', name: 'm2', error: 'no response'})`)
	p.click("link", "^backups$")
	p.awaitText("incomplete: it has no report from m2")
	p.assertNoErrors()
}

// All tabs share the browser's connections. Advice to run the command again would stop the cluster of conclave dev.
func TestRefresh_otherTabsWithoutQuorum(t *testing.T) {
	members := launchMembers(t, 3, "http", nil)
	link := printedLink(t, t.TempDir(), "--endpoints", members[0].awaitReady().url, "console", "--no-browser")
	p := openConsole(t, link, "leases")
	p.awaitText("there are no leases")
	eval[bool](p, `new MutationObserver(() => {
		window.blamed ||= document.getElementById('lost').textContent.includes('Run it again');
	}).observe(document.getElementById('lost'), {childList: true}), true`)

	signal(t, syscall.SIGSTOP, members[1:]...)
	eval[bool](p, `(() => {
		const headers = {'Content-Type': 'application/json', 'Conclave-Session': JSON.parse(localStorage['conclave-proxy']).session};
		for (let i = 0; i < 12; i++) fetch('/v3/kv/range', {method: 'POST', headers, body: '{"key": "AA=="}'}).catch(() => {});
		return true;
	})()`)
	p.awaitText("such as a lost quorum")
	if eval[bool](p, `window.blamed === true`) {
		t.Error("the page has advised to run the command again")
	}
}
