package loglimit

import (
	"testing"
	"time"
)

// A line that repeats every second for a day is logged about 30 times, with a count of the suppressed
// ones. After a quiet minute it is logged immediately.
func TestLines_backoff(t *testing.T) {
	for _, burst := range []int{1, 10} {
		var r Lines
		now := time.Now()
		const day = 24 * 60 * 60

		told := 0
		counted := 0
		for range day {
			now = now.Add(time.Second)
			if missed, ok := r.Due("peer", burst, now); ok {
				told++
				counted += missed
			}
		}
		if told < 20+burst || told > 40+burst || told+counted < day-3600 {
			t.Errorf("burst %d: logged %d times, with %d counted", burst, told, counted)
		}

		if _, ok := r.Due("other", burst, now); !ok {
			t.Error("another line was suppressed")
		}

		now = now.Add(minPause)
		if missed, ok := r.Due("peer", burst, now); !ok || missed == 0 {
			t.Errorf("burst %d: after a quiet minute: %d, %v", burst, missed, ok)
		}
	}
}
