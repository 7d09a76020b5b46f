package raftstore

import (
	"testing"
	"time"
)

func TestTimeoutsFor(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		conditions
		want timeouts
	}{
		"good infrastructure":  {conditions{sync: 5 * ms, roundTrip: 2 * ms}, timeouts{500 * ms, 1000 * ms}},
		"a distant leader":     {conditions{roundTrip: 150 * ms}, timeouts{800 * ms, 1300 * ms}},
		"a slow disk":          {conditions{sync: 400 * ms}, timeouts{500 * ms, 2600 * ms}},
		"two failed elections": {conditions{failed: 2}, timeouts{500 * ms, 3000 * ms}},
		"the upper bounds":     {conditions{time.Hour, time.Hour, 1000}, timeouts{1000 * ms, 9500 * ms}},
	} {
		if got := timeoutsFor(time.Second, c.conditions); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
