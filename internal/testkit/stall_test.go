package testkit

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// skipRecorder records a skip instead of ending the test.
type skipRecorder struct {
	testing.TB
	message string
}

func (r *skipRecorder) Skipf(format string, args ...any) { r.message = fmt.Sprintf(format, args...) }

func TestStallMeter_skipsOnlyAboveTheLimit(t *testing.T) {
	meter := MeasureStalls(t)
	Until(t, "the meter records a delay", func() bool { return meter.longest.Load() > 0 })
	test := &skipRecorder{TB: t}
	meter.SkipAfter(test, time.Hour)
	if test.message != "" {
		t.Errorf("skipped below the limit: %s", test.message)
	}
	meter.SkipAfter(test, 0)
	if !strings.HasPrefix(test.message, "[inconclusive] ") {
		t.Errorf("above the limit, the skip's message is %q", test.message)
	}
}
