package fsm

import (
	"errors"
	"math"
	"testing"

	"github.com/conclave-kv/conclave/kv"
)

// Requests that are applied together count with equal shares of the time, by kind and outcome.
func TestStats_apportionsTime(t *testing.T) {
	var f Stats
	f.Took(1) // no request was counted yet
	for range 3 {
		f.countRequest(KindPut, nil)
	}
	f.countRequest(KindPut, errors.New("no such key"))
	f.countRequest(KindCompact, kv.ErrCompacted)
	f.countRequest(KindOwnAlarm, nil)
	f.Took(0.006) // 1 ms each
	f.countRequest(KindPut, nil)
	f.Took(100)

	for _, tt := range []struct {
		kind    Kind
		refused bool
		count   uint64
		sum     float64
		fast    uint64 // within 1.6 ms
	}{
		{KindPut, false, 4, 100.003, 3}, {KindPut, true, 1, 0.001, 1}, {KindCompact, false, 1, 0.001, 1}, {KindAlarm, false, 1, 0.001, 1}, {KindTxn, false, 0, 0, 0},
	} {
		count, sum, within := f.Of(tt.kind, tt.refused).Read()
		if count != tt.count || math.Abs(sum-tt.sum) > 1e-9 || within[applyBound(4)] != tt.fast || within[applyBound(2)] != 0 {
			t.Errorf("kind %d, refused %v: %d in %v s, %v", tt.kind, tt.refused, count, sum, within)
		}
	}
}
