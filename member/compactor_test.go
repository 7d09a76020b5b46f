package member

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A compactor with one new revision a minute keeps a period of history.
func TestCompactor_keepsAPeriod(t *testing.T) {
	for _, period := range []time.Duration{30 * time.Minute, time.Hour, 5 * time.Hour} {
		c := &compactor{retention: Compaction{Period: period}}
		start := time.Now()
		compacted := int64(-1)
		compactions := 0

		for elapsed := time.Duration(0); elapsed < 48*time.Hour; elapsed += c.sampleInterval() {
			now := start.Add(elapsed)
			rev := int64(elapsed/time.Minute) + 1
			c.addSample(now, rev)
			if got := c.due(now, compacted); got > 0 {
				age := time.Duration(rev-got) * time.Minute
				if age < period || age > period+c.sampleInterval()+time.Minute {
					t.Fatalf("%v: at %v a revision was compacted that was %v old", period, elapsed, age)
				}
				compacted = got
				c.last = now
				compactions++
			}
		}

		every := min(period, time.Hour)
		if want := int((48*time.Hour - period) / every); compactions < want-2 || compactions > want {
			t.Errorf("%v: %d compactions, want about %d", period, compactions, want)
		}
		if n := len(c.samples); n > int(period/c.sampleInterval())+2 {
			t.Errorf("%v: %d samples are kept", period, n)
		}
	}
}

// A compaction by another member counts too. A failed compaction is repeated at the next sample.
// A new leader uses the samples that it took before.
func TestCompactor_othersAndFailures(t *testing.T) {
	c := &compactor{retention: Compaction{Period: time.Hour}}
	now := time.Now()
	rev := int64(100)
	step := func() {
		now = now.Add(c.sampleInterval())
		rev += 10
		c.addSample(now, rev)
	}

	// Eleven samples span one period, so the first of them, revision 110, is due.
	for range 11 {
		step()
	}
	first := c.due(now, -1)
	if first != 110 {
		t.Fatalf("due is %d", first)
	}
	if got := c.due(now, 110); got != 0 {
		t.Errorf("%d is due, which was compacted", got)
	}

	c.last = now
	c.failed = true
	step()
	if got := c.due(now, -1); got != 120 {
		t.Errorf("after a failure %d is due", got)
	}

	c.last = now
	c.failed = false
	for range 9 {
		step()
		if got := c.due(now, 120); got != 0 {
			t.Errorf("%d is due too early", got)
		}
	}

	step()
	if got := c.due(now, 120); got != 220 {
		t.Errorf("an hour later %d is due", got)
	}
}

func TestCompactor_keepsRevisions(t *testing.T) {
	c := &compactor{retention: Compaction{Revisions: 100}}
	now := time.Now()
	for _, e := range []struct{ rev, compacted, want int64 }{
		{50, -1, 0}, {100, -1, 0}, {101, -1, 1}, {250, 1, 150}, {250, 150, 0}, {260, 200, 0}, {400, 200, 300},
	} {
		now = now.Add(c.sampleInterval())
		c.addSample(now, e.rev)
		if got := c.due(now, e.compacted); got != e.want {
			t.Errorf("at %d, compacted %d: due is %d, want %d", e.rev, e.compacted, got, e.want)
		}
	}
	if n := len(c.samples); n > 2 {
		t.Errorf("%d samples are kept", n)
	}
}

func TestCompactor_off(t *testing.T) {
	if got := (&compactor{}).sampleInterval(); got != 0 {
		t.Errorf("the sampling interval is %v", got)
	}
}

// The leader compacts without a request, and so does the next leader.
func TestMember_autoCompacts(t *testing.T) {
	parallelUnlessShort(t)
	all := newFixtures(t, 3)
	for _, f := range all {
		f.cfg.Compaction = Compaction{Period: 300 * time.Millisecond}
		f.start(t)
	}

	awaitCompaction := func(via *fixture, beyond int64) int64 {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; {
			if _, err := via.Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); err != nil {
				t.Fatal(err)
			}
			if rev := via.View().KV.CompactRev(); rev > beyond {
				return rev
			}
			if time.Now().After(deadline) {
				t.Fatalf("nothing beyond %d was compacted at %d", beyond, via.View().KV.Rev())
			}
		}
	}

	_, follower := leaderAndFollower(t, all)
	rev := awaitCompaction(follower, 1)

	lead, follower := leaderAndFollower(t, all) // a leader may have changed on a busy machine
	moveLeader(t, lead, follower)
	awaitCompaction(lead, rev)
}
