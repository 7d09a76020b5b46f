package retention

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

func TestState_choose(t *testing.T) {
	plenty := []int64{100, 200, 300, 400}
	for _, c := range []struct {
		name  string
		state State
		frees []int64
		want  int64
	}{
		{"enough space", State{Leader: true, Used: 899, Quota: 1000}, plenty, 0},
		{"nearly full", State{Leader: true, Used: 900, Quota: 1000}, plenty, 2},
		{"full", State{Leader: true, Used: 1010, Quota: 1000}, plenty, 3},
		{"no quota", State{Leader: true, Used: 900, Quota: -1}, plenty, 0},
		{"not the leader", State{Used: 900, Quota: 1000}, plenty, 0},
		{"following", State{Leader: true, Following: true, Used: 900, Quota: 1000}, plenty, 0},
		{"pruning", State{Leader: true, Pruning: true, Used: 900, Quota: 1000}, plenty, 0},
		{"frees little", State{Leader: true, Used: 900, Quota: 1000}, []int64{0, 10, 20, 49}, 0},
		{"stays full", State{Leader: true, Used: 1350, Quota: 1000}, plenty, 0},
		{"target out of reach", State{Leader: true, Used: 900, Quota: 1000}, []int64{60, 98, 99, 100}, 2},
		{"just writable", State{Leader: true, Used: 1000, Quota: 1000}, []int64{48, 49, 50, 51}, 4},
		{"alarm may clear", State{Leader: true, Used: 700, Quota: 1000, AlarmDuration: 15 * time.Second}, plenty, 0},
		{"another is full", State{Leader: true, Used: 700, Quota: 1000, AlarmDuration: time.Minute}, plenty, 2},
		{"only another has a quota", State{Leader: true, Used: 700, Quota: -1, AlarmDuration: time.Minute}, plenty, 2},
		{"another is full of keys", State{Leader: true, Used: 700, Quota: 1000, AlarmDuration: time.Minute}, []int64{1, 2, 3, 4}, 0},
	} {
		if got := c.state.Choose([]int64{1, 2, 3, 4}, c.frees); got != c.want {
			t.Errorf("%s: revision %d, want %d", c.name, got, c.want)
		}
	}
}

func TestState_candidates(t *testing.T) {
	for _, c := range []struct {
		compacted, limit int64
		want             int
	}{
		{-1, 0, 0}, {7, 0, 0}, {7, 7, 0}, {7, 8, 1}, {-1, 10, 10}, {7, 500, maxCandidates}, {7, math.MaxInt64, maxCandidates},
	} {
		got := State{Leader: true, Used: 900, Quota: 1000, Compacted: c.compacted, Limit: c.limit}.Candidates()
		inRange := len(got) == 0 || (got[0] > c.compacted && got[len(got)-1] == c.limit)
		if len(got) != c.want || !inRange || !slices.IsSorted(got) {
			t.Errorf("from %d to %d: %v", c.compacted, c.limit, got)
		}
	}
}

type fakeTimeline struct {
	index   *timeline.Index
	current int64
}

func (r fakeTimeline) LookupTimes(req *conclavepb.LookupRequest, now int64) *conclavepb.LookupResponse {
	return r.index.Lookup(req, 0, r.current, now)
}

// Each second has one revision. The member starts after revision 1000.
func TestAges_limit(t *testing.T) {
	const epoch, start = 1_700_000_000, 1000
	for _, c := range []struct {
		name                string
		timed               bool
		uptime, ahead, want int64
	}{
		{"just started", true, 0, 0, 697},
		{"young", true, 100, 0, 797},
		{"young, clock ahead", true, 100, 3600, 797},
		{"young, clock behind", true, 100, -3600, 0},
		{"young, no times", false, 299, 0, 0},
		{"five minutes, no times", false, 300, 0, 1000},
		{"old, clock ahead", true, 900, 3600, 1600},
	} {
		times := fakeTimeline{new(timeline.Index), start + c.uptime}
		var ages Ages
		var now time.Time
		for revision := int64(1); revision <= times.current; revision++ {
			if c.timed {
				times.index = times.index.Add(revision, epoch+revision)
			}
			if revision >= start {
				now = time.Unix(epoch+revision+c.ahead, 0)
				ages.Add(now, revision)
			}
		}

		if got := ages.Limit(now, times); got != c.want {
			t.Errorf("%s: revision %d, want %d", c.name, got, c.want)
		}
	}
}

func TestEvidence_early(t *testing.T) {
	for _, c := range []struct {
		name        string
		automatic   bool
		kept        time.Duration
		used, quota int64
		want        bool
	}{
		{"early", true, 10 * time.Minute, 750, 1000, true},
		{"by a client", false, 10 * time.Minute, 750, 1000, false},
		{"periodic, with clock skew", true, time.Hour - time.Second, 750, 1000, false},
		{"another retention", true, 10 * time.Minute, 100, 1000, false},
		{"no quota", true, 10 * time.Minute, 750, -1, false},
	} {
		e := Evidence{Automatic: c.automatic, Kept: c.kept, Period: time.Hour, Used: c.used, Quota: c.quota}
		if got := e.Early(); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
