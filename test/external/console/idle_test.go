package console_test

import (
	"io"
	"regexp"
	"testing"
	"time"

	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// metricValue returns the value of a member's metric that has no labels.
func (m *member) metricValue(name string) string {
	m.t.Helper()
	r, err := m.api.Get(m.url + "/metrics")
	if err != nil {
		m.t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		m.t.Fatal(err)
	}

	found := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindSubmatch(text)
	if found == nil {
		m.t.Fatalf("there is no metric %s", name)
	}
	return string(found[1])
}

// A page polls only while it is open. After it is closed, it causes no work on the member.
func TestMember_idle(t *testing.T) {
	const receivedBytes, watchers = "etcd_network_client_grpc_received_bytes_total", "etcd_debugging_mvcc_watcher_total"
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/#cluster")
	p.awaitText("m1")

	before := m.metricValue(receivedBytes)
	m.await("the page to poll again", func() bool { return m.metricValue(receivedBytes) != before })
	p.click("link", "^keys$")
	m.await("the page to watch", func() bool { return m.metricValue(watchers) == "1" })

	if _, err := chromedp.Call(p.ctx, cdppage.Close, chromedp.Void{}); err != nil {
		t.Fatal(err)
	}
	m.await("the watch to be canceled", func() bool { return m.metricValue(watchers) == "0" })

	before = m.metricValue(receivedBytes)
	time.Sleep(3 * time.Second) // an open page would poll in each of these seconds
	if after := m.metricValue(receivedBytes); after != before {
		t.Errorf("received bytes rose from %s to %s after the page was closed", before, after)
	}
}
