package console_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
)

// signal sends a signal to members, for example to suspend them.
func signal(t *testing.T, s syscall.Signal, members ...*member) {
	t.Helper()
	for _, m := range members {
		if err := m.proc.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
}

// The console opens without a quorum, although it cannot identify the user then.
func TestCluster_noQuorum(t *testing.T) {
	members := launchMembers(t, 3, "http", func(int) []string {
		return []string{"--initial-cluster-token", "shop", "--zone", "east", "--leader-priority", "7"}
	})
	for _, m := range members {
		m.awaitReady()
	}

	url := members[0].url + "/console/"
	openedBefore := sharedBrowser(t).open(t, url)
	openedBefore.awaitText("shop", "Healthy: 3 of 3 members", "Leader", members[2].url, "Leader priority", "loss of zone east")

	signal(t, syscall.SIGSTOP, members[1:]...)
	openedBefore.awaitText("writes fail")
	openedDuring := sharedBrowser(t).open(t, url)
	openedDuring.awaitText("writes fail", "m2 is not responding", "m3 is not responding", "check this host's network")
	openedDuring.awaitElementText(`.condition.bad[data-code="no-quorum"] .badge`, "Unavailable")
	signal(t, syscall.SIGCONT, members[1:]...)
	openedDuring.awaitText("Healthy: 3 of 3 members", "Users and roles")

	members[0].kill()
	openedDuring.awaitText("cannot get the status")
	if strings.Contains(openedDuring.text(), "Healthy") {
		t.Error("the page still shows a stale health status for the cluster or a member")
	}
	openedDuring.assertNoErrors()
}

// Every page shows the cluster's health, and keeps it up to date.
func TestCluster_healthOnEveryPage(t *testing.T) {
	members := launchMembers(t, 3, "http", nil)
	for _, m := range members {
		m.awaitReady()
	}
	p := sharedBrowser(t).open(t, members[0].url+"/console/#keys")
	for _, view := range []string{"leases", "users and roles", "certificates", "backups", "audit log"} {
		p.click("link", "^"+view+"$")
		p.awaitText("cluster healthy")
	}

	members[2].kill()
	p.awaitText("cluster degraded")
	members[1].kill()
	p.click("link", "^cluster unavailable")
	p.awaitText("writes fail")
	members[0].kill()
	p.awaitText("cluster unknown")
	p.assertNoErrors()
}

// The connections to a frozen member stay open. As soon as the page notices, it stops claiming to be current.
func TestCluster_frozenMember(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("/a", "1")

	for link, warning := range map[string]string{
		m.url + "/console/": "m1 is not responding",
		printedLink(t, t.TempDir(), "--endpoints", m.url, "console", "--no-browser"): "gets no response from the member",
	} {
		p := sharedBrowser(t).open(t, link)
		p.click("link", "^keys$")
		current := func() bool {
			text := p.text()
			return strings.Contains(text, "Cluster healthy") && strings.Contains(text, "Live") && !strings.Contains(text, warning)
		}
		p.await("a live list", current)

		signal(t, syscall.SIGSTOP, m)
		p.awaitText(warning)
		if text := p.text(); strings.Contains(text, "Live") || !strings.Contains(text, "Cluster unknown") {
			t.Errorf("while the member is frozen, the page shows:\n%s", text)
		}

		signal(t, syscall.SIGCONT, m)
		p.await("a live list again", current)
		p.assertNoErrors()
		p.do(chromedp.Navigate("about:blank"))
	}
}

// A new page charts what happened before it was opened.
func TestCluster_history(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.await("a step with writes", func() bool {
		m.put(1, func(int) (string, string) { return "k", "v" })
		var overview struct {
			History struct {
				Points []struct {
					Writes float64 `json:"writes_per_second"`
				}
			}
		}
		err := m.post("conclave/overview/show", map[string]bool{"history": true}, &overview)
		points := overview.History.Points
		return err == nil && len(points) > 0 && points[len(points)-1].Writes > 0
	})

	p := sharedBrowser(t).open(t, m.url+"/console/")
	p.awaitText("Healthy: 1 of 1")
	for _, chart := range []string{"requests per second", "mean latency", "database size"} {
		if !p.hasElement("image", "^"+chart+`: peak [0.]*[1-9]`) {
			t.Errorf("the first view has no data for %s", chart)
		}
	}
	p.assertNoErrors()
}

// Text has the contrast that WCAG AA requires on each background that it is used on.
func TestColors_contrast(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/")

	for _, scheme := range []string{"light", "dark"} {
		p.setColorScheme(scheme)
		weak := eval[[]string](p, `(() => {
			const luminance = token => {
				if (!getComputedStyle(document.body).getPropertyValue('--' + token)) return NaN;
				document.head.style.color = 'var(--' + token + ')';
				const [r, g, b] = getComputedStyle(document.head).color.match(/\d+/g).map(v => v / 255).map(v => v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4);
				return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
			};
			const cross = (texts, backgrounds) => texts.flatMap(text => backgrounds.map(background => [text, background]));
			const tones = ['accent', 'good', 'warn', 'bad'];
			return [
				...cross(['text', 'text-muted', ...tones], ['background', 'surface', 'surface-muted', 'neutral-tint', ...tones.map(tone => tone + '-tint')]),
				...cross(['on-solid'], ['accent-solid', 'accent-solid-hover', 'bad-solid']),
				...cross(['sidebar-text', 'sidebar-muted', 'sidebar-accent'], ['sidebar', 'sidebar-raised']),
			].filter(pair => !(Math.max(...pair.map(luminance)) / Math.min(...pair.map(luminance)) >= 4.5)).map(pair => pair.join(' on '));
		})()`)
		if len(weak) > 0 {
			t.Errorf("%s: contrast below 4.5: %s", scheme, strings.Join(weak, ", "))
		}
	}
}

// The expected texts are those of printing.BytesText, which rounds twice as etcdctl does.
func TestSizes_sameAsCommandLine(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/")
	for n, want := range map[int64]string{
		0: "0 B", 999: "999 B", 1024: "1.0 kB", 9960: "10 kB", 44_500: "44 kB", 45_460: "46 kB", 999_999: "1000 kB", 2 << 30: "2.1 GB", 3 << 40: "3.3 TB",
	} {
		if got := eval[string](p, fmt.Sprintf(`import('./ui.js').then(ui => ui.bytes('%d'))`, n)); got != want {
			t.Errorf("%d bytes are %q, want %q", n, got, want)
		}
	}
}

// On a phone, the tiles have one width, and no line ends inside an address, wherever that is in a long word.
func TestCluster_narrow(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := openWithOverview(t, m, `overview.status.reasons = Array.from({length: 40}, (_, i) =>
		({condition: {code: 'member-unreachable', severity: 'degraded', message: 'x'.repeat(i) + '=https://192.168.100.200:23790'}}))`)
	p.do(chromedp.EmulateViewport(phoneWidth, 800))
	p.awaitText("192.168.100.200")

	broken := eval[[]string](p, `(() => {
		const broken = [], texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT);
		while (texts.nextNode()) {
			for (const match of texts.currentNode.data.matchAll(/\d+\.[\d.:]+/g)) {
				const range = new Range();
				range.setStart(texts.currentNode, match.index);
				range.setEnd(texts.currentNode, match.index + match[0].length);
				if (range.getClientRects().length > 1) broken.push(texts.currentNode.data);
			}
		}
		return broken;
	})()`)
	if len(broken) > 0 {
		t.Errorf("a line ends inside an address: %q", broken)
	}
	if width := eval[int](p, `document.documentElement.scrollWidth`); width > phoneWidth {
		t.Errorf("the page is %d pixels wide", width)
	}
	if n := eval[int](p, `new Set([...document.querySelectorAll('.tiles > div')].map(tile => tile.offsetWidth)).size`); n != 1 {
		t.Errorf("the tiles have %d widths", n)
	}
}
