package notice

import (
	"testing"
	"time"
)

func TestHinted_becomesAFault(t *testing.T) {
	for lasted, fault := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		if n := Hinted("m2.example.com:2380", "192.0.2.2:2380", lasted); n.GetFault() != fault {
			t.Errorf("after %s: %v", lasted, n)
		}
	}
}
