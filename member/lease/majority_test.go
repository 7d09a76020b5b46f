package lease

import (
	"testing"
	"testing/synctest"
	"time"
)

// The members may have responded to a confirmation before a renewal arrived, although it returns afterwards.
func TestMajority_confirmationInProgressIsTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		m := newMajority(testHost{confirm: func() bool {
			asked++
			time.Sleep(time.Second)
			return asked == 1
		}})

		go m.confirmedAfter(t.Context(), 1, time.Now())
		time.Sleep(time.Second / 2)
		if m.confirmedAfter(t.Context(), 1, time.Now()) {
			t.Error("a renewal used a confirmation that was requested before it arrived")
		}
	})
}
