package wait

import (
	"testing"
	"time"
)

func TestBackoff_doublesUpToMax(t *testing.T) {
	b := Backoff{Min: 3, Max: 20}
	for range 2 {
		for i, want := range []time.Duration{3, 6, 12, 20, 20} {
			if got := b.Next(); got != want {
				t.Errorf("delay %d is %v, want %v", i, got, want)
			}
		}
		b.Reset()
	}
}

func TestBackoff_doesNotOverflow(t *testing.T) {
	b := Backoff{Min: time.Second, Max: time.Hour}
	for n := 12; n < 200; n++ {
		if got := b.Delay(n); got != time.Hour {
			t.Fatalf("delay %d is %v", n, got)
		}
	}
}

func TestJitter_staysInUpperHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Jitter(4)] = true
	}
	if len(seen) != 3 || !seen[2] || !seen[3] || !seen[4] {
		t.Errorf("Jitter(4) returned %v", seen)
	}
}
