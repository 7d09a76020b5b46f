package testkit

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Only a stall above the limit skips a test, and each such test is listed.
func TestStallMeter_listsSkippedTests(t *testing.T) {
	list := filepath.Join(t.TempDir(), "stalls")
	if err := os.WriteFile(list, []byte("TestEarlier\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TEST_STALLS", list)
	running := MeasureStalls(t)
	Until(t, "the meter records a delay", func() bool { return running.longest.Load() > 0 })
	t.Run("below", func(t *testing.T) { running.SkipAfter(t, time.Hour) })
	t.Run("above", func(t *testing.T) {
		running.SkipAfter(t, 0)
		t.Error("the test was not skipped")
	})
	want := "TestEarlier\n" + t.Name() + "/above\n"
	if got, err := os.ReadFile(list); err != nil || string(got) != want {
		t.Errorf("the list is %q (%v), want %q", got, err, want)
	}
}
