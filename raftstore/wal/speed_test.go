package wal

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func TestSlowSyncs_areLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		s := &Log{log: zerolog.New(&out)}
		for _, took := range []time.Duration{time.Millisecond, time.Second} {
			for range 90 {
				time.Sleep(time.Second)
				s.recordSync(took)
			}
		}

		if strings.Count(out.String(), "slow fdatasync") != 2 {
			t.Errorf("want 2 lines:\n%s", &out)
		}
	})
}

func TestSpeed_ignoresOneSlowSync(t *testing.T) {
	var s Log
	s.recordSync(time.Minute)
	if speed := s.Speed(); speed.Current != 0 || speed.Median != 0 {
		t.Errorf("got %+v", speed)
	}
}
