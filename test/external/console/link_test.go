package console_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/conclave-kv/conclave/test/testproc"
)

const linkPattern = `(http://127\.0\.0\.1:\d+/#\w+)\n`

// printedLink starts a command that serves the console, and returns the link that it prints.
func printedLink(t testing.TB, config string, args ...string) string {
	t.Helper()
	p := testproc.Launch(t, "console", t.TempDir(), withContexts(t, config, args...)...)
	t.Cleanup(func() {
		_ = p.Signal(syscall.SIGINT) // the exit code shows an early exit
		if p.AwaitExit(time.Minute) != 0 {
			t.Errorf("conclave %s: %v", strings.Join(args, " "), p.Err)
		}
	})
	return awaitMatch(p, linkPattern)
}

// withContexts returns a command line of conclave that saves its contexts in a directory.
func withContexts(t testing.TB, config string, args ...string) []string {
	return append([]string{"env", "XDG_CONFIG_HOME=" + config}, conclave(t, args...)...)
}

// awaitMatch waits until the output of p matches a pattern, and returns the first group.
func awaitMatch(p *testproc.Program, pattern string) string {
	var found []string
	p.Await(time.Minute, "to print", func() error {
		if found = regexp.MustCompile(pattern).FindStringSubmatch(p.Output()); found == nil {
			return fmt.Errorf("no match of %s", pattern)
		}
		return nil
	})
	return found[1]
}

// A browser without any certificate follows the link of conclave dev, and edits a key.
func TestLink_devToEditedKey(t *testing.T) {
	config := t.TempDir()
	link := printedLink(t, config, "dev", "--dir", filepath.Join(t.TempDir(), "dev"))
	run := func(args ...string) string {
		t.Helper()
		args = append([]string{"--context", "dev", "--command-timeout", "1m"}, args...)
		return strings.TrimSpace(testproc.Run(t, "", withContexts(t, config, args...)...))
	}

	run("put", "greeting", "hello")
	p := sharedBrowser(t).open(t, "about:blank")
	enter := func(link string) {
		t.Helper()
		p.do(chromedp.Navigate(link))
		p.awaitText("m1", "m2", "m3")
	}

	enter(link)
	eval[string](p, `location.hash = '#keys?key=greeting'`)
	p.awaitText("hello")
	run("put", "greeting", "watched") // arrives over a WebSocket
	p.awaitText("watched")

	p.click("button", "^(edit|change)")
	p.fill("textbox", "^value$", "edited")
	p.click("button", "^save")
	p.await("the value to be written", func() bool { return run("get", "greeting", "--print-value-only") == "edited" })
	if cookies := eval[string](p, `document.cookie`); cookies != "" {
		t.Errorf("cookies: %s", cookies)
	}
	p.assertNoErrors()

	eval[bool](p, `localStorage.clear(), true`) // like another browser
	p.do(chromedp.Navigate(link))
	p.awaitText("already used")
	enter(printedLink(t, config, "--context", "dev", "console", "--no-browser"))
}
