package wait

import (
	"testing"
	"time"
)

// Rounds grow until they have all clients. Then they seldom wait for more.
func TestRounds_growToAllClients(t *testing.T) {
	const clients = 100
	var r Rounds
	size := LargeRound
	inVain := 0
	for range 200 {
		wanted := r.Begin(size)
		if wanted > clients {
			inVain++
		}
		size = min(wanted, clients)
	}
	if size != clients || inVain < 2 || inVain > 10 {
		t.Errorf("rounds have %d requests, and %d of 200 waited in vain", size, inVain)
	}
}

func TestRounds_fewDoNotGrow(t *testing.T) {
	var r Rounds
	if wanted, limit := r.Begin(LargeRound-1), RoundLimit(LargeRound-1, time.Millisecond); wanted != LargeRound-1 || limit != time.Millisecond {
		t.Errorf("the next round waits %v for %d requests", limit, wanted)
	}
	if limit := RoundLimit(LargeRound, time.Hour); limit != maxRoundWait {
		t.Errorf("after a slow round the next one waits %v", limit)
	}
}
