package testkit

import (
	"os"
	"testing"
)

// Long reports whether TEST_LONG is set, as it is in CI. Tests then use their full number of cases.
func Long() bool { return os.Getenv("TEST_LONG") != "" }

// SkipUnlessLong skips a test that is too slow for a plain go test.
func SkipUnlessLong(t testing.TB) {
	t.Helper()
	if !Long() {
		t.Skip("a long test; set TEST_LONG=1 to run it")
	}
}
