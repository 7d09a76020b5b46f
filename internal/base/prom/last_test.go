package prom

import (
	"testing"
	"testing/synctest"
)

func TestOrLast_doesNotWaitForAHangingRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		values := make(chan float64, 2)
		value := OrLast(func() float64 { return <-values })

		values <- 1
		for range 3 { // the second read hangs
			if got := value(); got != 1 {
				t.Errorf("got %v, want the last value, 1", got)
			}
		}

		values <- 2
		synctest.Wait()
		values <- 3
		if got := value(); got != 3 {
			t.Errorf("got %v after the hang, want 3", got)
		}
	})
}
