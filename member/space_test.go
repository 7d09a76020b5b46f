package member

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestCost_matchesEtcd(t *testing.T) {
	op := func(r *pb.RequestOp) []*pb.RequestOp { return []*pb.RequestOp{r} }
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("abc"), Value: []byte("de")}}}
	del := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{}}}
	nested := func(inner *pb.RequestOp) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Failure: op(inner)}}}
	}

	for _, c := range []struct {
		name string
		msg  proto.Message
		want int64
	}{
		{"put", &pb.PutRequest{Key: []byte("k"), Value: []byte("vv")}, 259},
		{"lease", &pb.LeaseGrantRequest{}, 64},
		{"delete", &pb.DeleteRangeRequest{}, 0},
		{"compaction", &pb.CompactionRequest{}, 0},
		{"txn that deletes", &pb.TxnRequest{Success: op(del), Failure: op(nested(del))}, 0},
		{"txn that puts", &pb.TxnRequest{Success: []*pb.RequestOp{put, put}, Failure: op(put)}, 522},
		{"txn that puts otherwise", &pb.TxnRequest{Success: op(del), Failure: op(put)}, 261},
		{"put inside", &pb.TxnRequest{Success: op(nested(nested(put)))}, 261},
	} {
		if got := requestCost(c.msg); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

// startWithQuota starts members with a quota, which check their space often.
func startWithQuota(t *testing.T, n int, quota int64) []*fixture {
	t.Helper()
	all := newFixtures(t, n)
	for _, f := range all {
		f.space.quota = quota
		f.space.times = quotaTimings{checkInterval: 10 * time.Millisecond, clearAfter: 100 * time.Millisecond, disconnectTimeout: 200 * time.Millisecond}
		f.start(t)
	}
	leaderAndFollower(t, all)
	return all
}

// fill writes a key again and again until a write is refused.
func fill(t *testing.T, f *fixture) {
	t.Helper()
	value := make([]byte, 8<<10)
	for n := range 1000 {
		_, err := f.Put(testContext(t), &pb.PutRequest{Key: []byte("fill"), Value: value})
		if errors.Is(err, ErrNoSpace) {
			t.Logf("full after %d values: %d bytes", n, f.usedBytes())
			return
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatalf("never full: %d bytes", f.usedBytes())
}

// awaitAlarms waits until that many alarms are raised.
func awaitAlarms(t *testing.T, f *fixture, n int) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); len(f.alarmsOf(pb.AlarmType_NOSPACE).Alarms) != n; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("alarms are %v, not %d; %d bytes of %d", f.alarmsOf(pb.AlarmType_NOSPACE), n, f.usedBytes(), f.space.quota)
		}
	}
}

// compactAll removes all earlier history on every member.
func compactAll(t *testing.T, f *fixture) {
	t.Helper()
	if _, err := f.Compact(testContext(t), &pb.CompactionRequest{Revision: f.View().KV.Rev(), Physical: true}); err != nil {
		t.Fatal(err)
	}
}

// A full member raises the alarm before it refuses a write. Then all members refuse writes, but
// accept requests that free space. After that they accept writes again automatically.
func TestSpace_fillsAndRecovers(t *testing.T) {
	parallelUnlessShort(t)
	all := startWithQuota(t, 3, 256<<10)
	for round := range 3 {
		f := all[round]
		fill(t, f)
		if got := f.alarmsOf(pb.AlarmType_NOSPACE).Alarms; len(got) == 0 {
			t.Error("a write was refused and there is no alarm")
		}

		for i, g := range all {
			if _, err := g.Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, ErrNoSpace) {
				t.Errorf("member %d: %v, want %v", i, err, ErrNoSpace)
			}
			if _, err := g.DeleteRange(testContext(t), &pb.DeleteRangeRequest{Key: []byte(fmt.Sprint(i))}); err != nil {
				t.Error(err)
			}
		}

		compactAll(t, f)
		awaitAlarms(t, f, 0)
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: []byte("after")}); err != nil {
			t.Errorf("put when there is space again: %v", err)
		}
	}
}

// The log message says which setting refuses writes, and what to do.
func TestSpace_logNamesTheSetting(t *testing.T) {
	var log testkit.Buffer
	f := newFixtures(t, 1)[0]
	f.space.quota = 1 << 20
	f.cfg.Log = zerolog.New(&log)
	f.space.log = f.cfg.Log
	f.start(t)
	fill(t, f)
	awaitAlarms(t, f, 1)
	if want := "has reached --quota-backend-bytes; delete unneeded keys"; !strings.Contains(log.String(), want) {
		t.Errorf("the log does not say %q: %s", want, log.String())
	}
}

// Puts in nested transactions count against the quota.
func TestPR22139_nestedTransactionsAndTheQuota(t *testing.T) {
	f := startWithQuota(t, 1, 256<<10)[0]
	fill(t, f)
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k"), Value: []byte("v")}}}
	for depth := range 4 {
		if _, err := f.Txn(testContext(t), &pb.TxnRequest{Success: []*pb.RequestOp{put}}); !errors.Is(err, ErrNoSpace) {
			t.Errorf("%d deep: %v", depth, err)
		}
		put = &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{put}}}}
	}
}

// A member does not clear its alarm at once when there is space, so that a user who made the
// space can still disarm it. It also keeps the alarm while there is only little space.
func TestSpace_alarmStaysAWhile(t *testing.T) {
	all := newFixtures(t, 1)
	f := all[0]
	f.space.quota = 256 << 10
	f.space.times.checkInterval = time.Hour // the test runs the checks itself
	f.start(t)
	leaderAndFollower(t, all)
	fill(t, f)
	compactAll(t, f)

	start := time.Now()
	wantAlarmsAt := func(after time.Duration, want int) {
		t.Helper()
		f.space.updateAlarms(testContext(t), start.Add(after))
		if got := len(f.alarmsOf(pb.AlarmType_NOSPACE).Alarms); got != want {
			t.Errorf("%v after there was space: %d alarms, want %d; %d bytes", after, got, want, f.usedBytes())
		}
	}

	wantAlarmsAt(0, 1)
	f.space.quota = f.usedBytes() + f.usedBytes()/30 // barely enough space
	wantAlarmsAt(20*time.Second, 1)
	f.space.quota = 256 << 10
	wantAlarmsAt(30*time.Second, 1)
	wantAlarmsAt(39*time.Second, 1)
	wantAlarmsAt(40*time.Second, 0)
}

// The leader clears the alarms of members that cannot clear them. It does not clear a user's alarm.
func TestSpace_alarmsOfOthers(t *testing.T) {
	parallelUnlessShort(t)
	all := startWithQuota(t, 3, -1)
	lead, follower := leaderAndFollower(t, all)
	ctx := testContext(t)

	// 98 and 99 are not members. A user raises the alarm of 98, so only that of 99 is cleared.
	if _, err := lead.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 98, Alarm: pb.AlarmType_NOSPACE}); err != nil {
		t.Fatal(err)
	}
	if err := lead.RaiseAlarm(ctx, pb.AlarmType_NOSPACE, 99); err != nil {
		t.Fatal(err)
	}
	awaitAlarms(t, lead, 1)

	if err := lead.RaiseAlarm(ctx, pb.AlarmType_NOSPACE, follower.ID()); err != nil {
		t.Fatal(err)
	}
	awaitAlarms(t, lead, 1) // the other member is not full, and clears the alarm itself

	if _, err := lead.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: 98, Alarm: pb.AlarmType_NOSPACE}); err != nil {
		t.Fatal(err)
	}
	follower.peer.Close()
	if err := lead.RaiseAlarm(ctx, pb.AlarmType_NOSPACE, follower.ID()); err != nil {
		t.Fatal(err)
	}
	awaitAlarms(t, lead, 0)
}

// If many leases are granted quickly, grants end at the quota. The granted leases can then be
// revoked.
func TestSpace_stormOfGrants(t *testing.T) {
	parallelUnlessShort(t)
	f := startWithQuota(t, 1, 256<<10)[0]
	ctx := testContext(t)

	var granted atomic.Int64
	var last atomic.Int64
	var storm sync.WaitGroup
	for range 16 {
		storm.Go(func() {
			for granted.Load() < 1<<20 {
				resp, err := f.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600})
				if errors.Is(err, ErrNoSpace) {
					return
				}
				if err != nil {
					t.Error(err)
					return
				}
				last.Store(resp.ID)
				granted.Add(1)
			}
		})
	}
	storm.Wait()

	t.Logf("%d leases, %d bytes in use", granted.Load(), f.usedBytes())
	// Each lease should use between 32 and 512 bytes of the quota.
	if n := granted.Load(); n > 256<<10/32 || n < 256<<10/512 {
		t.Errorf("%d leases were granted with 256 KiB", n)
	}
	if n := f.View().KV.LeaseCount(); int64(n) != granted.Load() {
		t.Errorf("there are %d leases, and %d were granted", n, granted.Load())
	}

	if _, err := f.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: last.Load()}); err != nil {
		t.Errorf("a revocation: %v", err)
	}
}
