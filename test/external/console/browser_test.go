package console_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// testTimeout is how long a page may take to show the expected content.
const testTimeout = 20 * time.Second

// browser is a Chromium process with its own home directory for its profile and certificates.
type browser struct{ ctx context.Context }

// launchBrowser starts a Chromium that can connect only to this machine. It first calls prepare with the
// browser's home directory.
func launchBrowser(t testing.TB, prepare ...func(home string)) *browser {
	t.Helper()
	return launchBrowserWith(t, "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost", prepare...)
}

// launchBrowserWith is like launchBrowser, with custom host resolver rules.
func launchBrowserWith(t testing.TB, resolverRules string, prepare ...func(home string)) *browser {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("there is no chromium on PATH: install Debian's package chromium")
	}

	home, err := os.MkdirTemp("", "conclave-console-") //nolint:usetesting // all tests share the browser
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	for _, f := range prepare {
		f(home)
	}

	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program),
		chromedp.Env("HOME="+home), chromedp.UserDataDir(filepath.Join(home, "profile")),
		chromedp.Flag("host-resolver-rules", resolverRules),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // required to run Chromium as root
	}

	// The browser lives as long as the tests that share it. Each of their steps has testTimeout.
	ctx, stopAllocator := chromedp.NewExecAllocator(context.Background(), options...) //nolint:usetesting // it is closed after the test's context
	t.Cleanup(stopAllocator)
	ctx, closeBrowser := chromedp.NewContext(ctx)
	t.Cleanup(closeBrowser)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal("start chromium: ", err)
	}
	return &browser{ctx: ctx}
}

// page is a browser tab. It records the tab's requests and errors.
type page struct {
	t   testing.TB
	ctx context.Context

	mu         sync.Mutex
	requests   []string // URLs
	pageErrors []string // exceptions and errors that no test expects
}

// open loads a URL in a new tab.
func (b *browser) open(t testing.TB, url string) *page {
	t.Helper()
	p := &page{t: t}
	ctx, closeTab := chromedp.NewContext(b.ctx, chromedp.WithListener(p.handleEvent))
	t.Cleanup(closeTab)
	p.ctx = ctx
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(1280, 800)); err != nil { // the tab lives as long as the context of its first step
		t.Fatal(err)
	}
	if _, err := chromedp.Call(ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	p.do(chromedp.Navigate(url))
	return p
}

func (p *page) handleEvent(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		p.requests = append(p.requests, e.Request.URL)
	case *network.EventWebSocketCreated:
		p.requests = append(p.requests, e.URL)
	case *runtime.EventExceptionThrown:
		text := e.ExceptionDetails.Text
		if e.ExceptionDetails.Exception != nil {
			text += " " + e.ExceptionDetails.Exception.Description
		}
		p.pageErrors = append(p.pageErrors, text)
	case *log.EventEntryAdded:
		if e.Entry.Source == log.EntrySourceSecurity {
			p.pageErrors = append(p.pageErrors, e.Entry.Text)
		}
	}
}

// requestedURLs returns the URLs that the page has requested so far.
func (p *page) requestedURLs() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.requests...)
}

// assertNoErrors fails the test if a script failed, or the page violated its Content Security Policy.
func (p *page) assertNoErrors() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.pageErrors) > 0 {
		p.t.Errorf("the page logged errors:\n%s", strings.Join(p.pageErrors, "\n"))
	}
}

func (p *page) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, testTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatalf("%v; the page shows:\n%s", err, p.text())
	}
}

// eval returns the value of an expression in the page.
func eval[T any](p *page, expression string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, testTimeout)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

// text returns the visible text of the page.
func (p *page) text() string {
	ctx, cancel := context.WithTimeout(p.ctx, testTimeout)
	defer cancel()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string](`document.body.innerText`))
	if err != nil {
		return fmt.Sprintf("(%v)", err)
	}
	return text
}

// await waits until the page satisfies the condition.
func (p *page) await(description string, ok func() bool) {
	p.t.Helper()
	for deadline := time.Now().Add(testTimeout); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			p.t.Fatalf("timed out after %v waiting for %s; the page shows:\n%s", testTimeout, description, p.text())
		}
	}
}

// awaitText waits until each text can be read on the page; case does not matter.
func (p *page) awaitText(texts ...string) {
	p.t.Helper()
	for _, want := range texts {
		p.await("the text "+want, func() bool { return strings.Contains(strings.ToLower(p.text()), strings.ToLower(want)) })
	}
}
