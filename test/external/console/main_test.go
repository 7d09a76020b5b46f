package console_test

import (
	"flag"
	"os"
	"testing"
)

// sharedBrowserState is the browser shared by all tests that need no certificate. It exits after the last test.
var sharedBrowserState struct {
	browser *browser
	ends    []func()
}

// deferredCleanup wraps a test, and defers its cleanups until all tests have finished.
type deferredCleanup struct{ testing.TB }

func (deferredCleanup) Cleanup(f func()) {
	sharedBrowserState.ends = append(sharedBrowserState.ends, f)
}

func sharedBrowser(t testing.TB) *browser {
	t.Helper()
	if sharedBrowserState.browser == nil {
		sharedBrowserState.browser = launchBrowser(deferredCleanup{t})
	}
	return sharedBrowserState.browser
}

func TestMain(m *testing.M) {
	flag.Parse()
	code := m.Run()
	for i := len(sharedBrowserState.ends) - 1; i >= 0; i-- {
		sharedBrowserState.ends[i]()
	}
	os.Exit(code)
}
