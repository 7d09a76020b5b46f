package member

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

func TestCommitter_postponesOnlySteadyWrites(t *testing.T) {
	const ms = time.Millisecond
	const eventAt = 250 * ms

	compact := func(t *testing.T, m *Member) {
		index := m.machine.Applied() + 1
		data, err := fsm.AppendRequest(fsm.AppendHeader(nil, 2, index), fsm.KindCompact, fsm.Origin{}, &pb.CompactionRequest{Revision: 5})
		if err != nil {
			t.Fatal(err)
		}
		m.machine.Command(index, 2, 0, data)
		m.machine.Publish()
	}
	reconfigure := func(_ *testing.T, m *Member) {
		_, conf := m.machine.Synced().Membership()
		conf.Servers[0].PeerUrls = []string{"http://moved.example.com:2380"}
		m.machine.Configure(m.machine.Applied()+1, 2, conf)
		m.machine.Publish()
	}
	largePut := func(t *testing.T, m *Member) { applyPut(t, m, m.machine.Applied()+1, maxPostponedBytes) }

	for _, c := range []struct {
		name  string
		gap   time.Duration // between puts
		event func(*testing.T, *Member)
		want  time.Duration
	}{
		{"steady writes", 3 * ms, nil, time.Second},
		{"rare writes", 30 * ms, nil, commitInterval},
		{"a flush", 3 * ms, func(_ *testing.T, m *Member) { m.BeginCommit() }, eventAt},
		{"a compaction", 3 * ms, compact, 3 * commitInterval},
		{"a change of the members", 3 * ms, reconfigure, 3 * commitInterval},
		{"a large value", 3 * ms, largePut, 3 * commitInterval},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixtures(t, 1)[0]
			configure(f.Member, f.conf)
			if err := f.machine.Commit(); err != nil {
				t.Fatal(err)
			}

			synctest.Test(t, func(t *testing.T) {
				defer f.useBubble(t.Context())()
				start := time.Now()
				due := make(chan struct{})
				var waited time.Duration
				go func() {
					f.committer.awaitTurn(commitInterval, f.Changed())
					waited = time.Since(start)
					close(due)
				}()

				for event := c.event; !wait.IsClosed(due); time.Sleep(ms) {
					elapsed := time.Since(start)
					if elapsed%c.gap == 0 {
						applyPut(t, f.Member, f.machine.Applied()+1, 1)
					}
					if elapsed == eventAt && event != nil {
						event(t, f.Member)
					}
				}
				if waited != c.want {
					t.Errorf("the commit began after %v, want %v", waited, c.want)
				}
			})
		})
	}
}

// useBubble replaces the channels on which the committer waits, because time in a synctest bubble advances only
// while goroutines wait on channels of that bubble.
func (f *fixture) useBubble(ctx context.Context) (restore func()) {
	outerCtx, outerFull := f.ctx, f.committer.full
	f.ctx = ctx
	f.committer.full = make(chan struct{}, 1)
	return func() {
		f.ctx = outerCtx
		f.committer.full = outerFull
	}
}
