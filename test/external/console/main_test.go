package console_test

import (
	"flag"
	"os"
	"testing"
)

// common is the browser shared by all tests that need no certificate. It exits after the last test.
var common struct {
	browser *browser
	ends    []func()
}

// deferredCleanup wraps a test, and defers its cleanups until all tests have finished.
type deferredCleanup struct{ testing.TB }

func (deferredCleanup) Cleanup(f func()) { common.ends = append(common.ends, f) }

func shared(t testing.TB) *browser {
	t.Helper()
	if common.browser == nil {
		common.browser = launchBrowser(deferredCleanup{t})
	}
	return common.browser
}

func TestMain(m *testing.M) {
	flag.Parse()
	code := m.Run()
	for i := len(common.ends) - 1; i >= 0; i-- {
		common.ends[i]()
	}
	os.Exit(code)
}
