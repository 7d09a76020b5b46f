package raftstore

import (
	"testing"
	"time"
)

func TestDiskWatch_decidesWhenAWriteIsHung(t *testing.T) {
	const ms, never = time.Millisecond, time.Hour
	for name, c := range map[string]struct {
		write  time.Duration // each of this member's writes
		others time.Duration // each probe
		pause  time.Duration // until which probes are blocked
		want   time.Duration
	}{
		"only this disk hangs":                {write: never, others: 2 * ms, want: 500 * ms},
		"only this disk is slow":              {write: 400 * ms, others: 2 * ms, want: never},
		"all disks are slow":                  {write: 700 * ms, others: 700 * ms, want: never},
		"a write needs five slow syncs":       {write: 2000 * ms, others: 400 * ms, want: never},
		"all disks hang":                      {write: never, pause: never, want: never},
		"this disk hangs among slow ones":     {write: never, others: 400 * ms, want: 3500 * ms},
		"only the others resume from a pause": {write: never, others: 2 * ms, pause: 13_000 * ms, want: 15_250 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			start := time.Unix(0, 0)
			watch := diskWatch{election: time.Second}
			var probe *diskProbe

			// Advance the clock until the watchdog reports a hung write. A probe fails after two seconds.
			got := never
			for elapsed := time.Duration(0); elapsed < time.Minute && got == never; elapsed += 125 * ms {
				now := start.Add(elapsed)
				stuck := elapsed % c.write
				if probe != nil && now.Sub(probe.began) >= probe.took {
					watch.record(now, *probe)
					probe = nil
				}
				if probe == nil && watch.wantsProbe(now, stuck) {
					took := max(c.pause-elapsed, 0) + c.others
					probe = &diskProbe{began: now, succeeded: took < 2*time.Second, took: min(took, 2*time.Second)}
				}
				if watch.observe(now, stuck) > 0 {
					got = elapsed
				}
			}

			if got != c.want {
				t.Errorf("hung after %v, want %v", got, c.want)
			}
		})
	}
}

// A process that was stopped must not exit as soon as it resumes.
func TestDiskWatch_countsOnlyWhileRunning(t *testing.T) {
	start := time.Unix(0, 0)
	watch := diskWatch{election: time.Second}
	watch.record(start, diskProbe{began: start, succeeded: true})

	watch.observe(start.Add(time.Second), time.Second)
	if got := watch.observe(start.Add(time.Minute), time.Minute); got != time.Second {
		t.Errorf("hung for %v, want 1s", got)
	}
	if got := watch.observe(start.Add(2*time.Minute), time.Second); got != 0 {
		t.Errorf("the next write is hung for %v, without evidence", got)
	}
}
