//go:build linux

package robustness

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
)

// A lockAcquisition is one acquisition of a lock.
type lockAcquisition struct {
	Lock  string
	Token int64 // the create revision of the holder's key
	// The client may rely on the lock from the response to Lock until it calls Unlock, or until the
	// TTL has passed since it requested its lease. Until can be before From.
	From, Until time.Duration
	Overwritten []int64 // the tokens that its fenced writes replaced
	Rejected    bool    // a fenced write failed
	RejectedAt  time.Duration
}

type lockHistory []lockAcquisition

// check verifies that no two clients can rely on a lock at once, that tokens increase, and that no
// fenced write follows one of a later holder, even if the writer has lost the lock without noticing.
func (h lockHistory) check(healed time.Duration) error {
	previous := map[string]lockAcquisition{}
	var fenced, recovered bool
	for _, hold := range slices.SortedFunc(slices.Values(h), func(a, b lockAcquisition) int { return cmp.Compare(a.From, b.From) }) {
		for _, token := range hold.Overwritten {
			if token > hold.Token {
				return fmt.Errorf("%s: holder %d wrote after holder %d", hold.Lock, hold.Token, token)
			}
		}
		if hold.Rejected && hold.RejectedAt < hold.Until {
			return fmt.Errorf("%s: holder %d had lost the lock at %v, before %v", hold.Lock, hold.Token, hold.RejectedAt, hold.Until)
		}
		fenced = fenced || hold.Rejected

		if hold.Until <= hold.From {
			continue
		}
		switch before := previous[hold.Lock]; {
		case hold.From < before.Until:
			return fmt.Errorf("%s: %d and %d both held the lock at %v", hold.Lock, before.Token, hold.Token, hold.From)
		case hold.Token <= before.Token:
			return fmt.Errorf("%s: token %d followed token %d at %v", hold.Lock, hold.Token, before.Token, hold.From)
		}
		previous[hold.Lock] = hold
		recovered = recovered || (hold.From > healed && len(hold.Overwritten) > 0)
	}

	switch {
	case !fenced:
		return fmt.Errorf("%w: no stale holder was fenced off", errIncomplete)
	case !recovered:
		return fmt.Errorf("%w: no holder wrote after the fault", errIncomplete)
	}
	return nil
}

// startLocks starts clients that compete for two locks. One holder of the second lock never
// releases it, and keeps writing after its lease has expired.
func (s *clientGroup) startLocks() {
	for range 3 {
		s.every(60*time.Millisecond, func() { s.useLock("busy", 5, false) })
	}
	s.every(60*time.Millisecond, func() { s.useLock("stale", 5, false) })
	s.every(60*time.Millisecond, func() { s.useLock("stale", 1, true) })
}

func (s *clientGroup) useLock(name string, ttl int64, overstay bool) {
	conn := s.anyMember()
	lease, granted, err := timed(s, pb.NewLeaseClient(conn).LeaseGrant, &pb.LeaseGrantRequest{TTL: ttl})
	if err != nil {
		return
	}
	defer s.retryOnMembers(rpctypes.ErrGRPCLeaseNotFound, func(conn *grpc.ClientConn) error {
		_, _, err := timed(s, pb.NewLeaseClient(conn).LeaseRevoke, &pb.LeaseRevokeRequest{ID: lease.ID})
		return err
	})

	ctx, cancel := context.WithTimeout(s.ctx, 3*time.Second)
	defer cancel()
	locked, err := v3lockpb.NewLockClient(conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("lock/" + name), Lease: lease.ID})
	if err != nil {
		return
	}

	hold := lockAcquisition{Lock: name, From: s.now(), Until: granted.Call + time.Duration(lease.TTL)*time.Second}
	key, _, err := timed(s, pb.NewKVClient(s.anyMember()).Range, &pb.RangeRequest{Key: locked.Key})
	if err != nil || len(key.Kvs) == 0 {
		return
	}
	hold.Token = key.Kvs[0].CreateRevision

	s.writeFenced(&hold, locked.Key)
	for overstay && !hold.Rejected && sleep(s.ctx.Done(), 100*time.Millisecond) {
		s.writeFenced(&hold, locked.Key)
	}

	hold.Until = min(hold.Until, s.now())
	s.record(func(h *coordinationHistory) { h.Locks = append(h.Locks, hold) })
	// If this fails, revoking the lease releases the lock.
	_, _, _ = timed(s, v3lockpb.NewLockClient(conn).Unlock, &v3lockpb.UnlockRequest{Key: locked.Key})
}

// writeFenced writes the holder's token, in the transaction that docs/locks.md recommends.
func (s *clientGroup) writeFenced(hold *lockAcquisition, key []byte) {
	put := &pb.PutRequest{Key: []byte("fenced/" + hold.Lock), Value: strconv.AppendInt(nil, hold.Token, 10), PrevKv: true}
	resp, timing, err := timed(s, pb.NewKVClient(s.anyMember()).Txn, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: hold.Token}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
	})
	switch {
	case err != nil: // if the write took effect, the next one overwrites its token
	case resp.Succeeded:
		token, _ := strconv.ParseInt(string(resp.Responses[0].GetResponsePut().GetPrevKv().GetValue()), 10, 64) // 0 for the first write
		hold.Overwritten = append(hold.Overwritten, token)
	default:
		hold.Rejected = true
		hold.RejectedAt = timing.Return
	}
}

func TestLockChecker_falsifiedHistory(t *testing.T) {
	valid := func() *lockHistory {
		return &lockHistory{
			{Lock: "a", Token: 2, From: millis(10), Until: millis(1000), Overwritten: []int64{0, 2}, Rejected: true, RejectedAt: millis(1300)},
			{Lock: "a", Token: 7, From: millis(1200), Until: millis(1250), Overwritten: []int64{2}},
			{Lock: "a", Token: 5, From: millis(1220), Until: millis(1100)}, // the response to Lock was late
			{Lock: "b", Token: 3, From: millis(20), Until: millis(30), Overwritten: []int64{0}},
		}
	}
	expectMutationsRejected(t, valid, func(h *lockHistory) error { return h.check(time.Second) }, []mutation[lockHistory]{
		{"two holders", "both held", func(h *lockHistory) { (*h)[1].From = millis(999) }},
		{"repeated token", "followed token", func(h *lockHistory) { (*h)[1].Token = 2 }},
		{"write of a stale holder", "wrote after", func(h *lockHistory) { (*h)[0].Overwritten[1] = 7 }},
		{"lock lost early", "had lost", func(h *lockHistory) { (*h)[0].RejectedAt = millis(999) }},
		{"no stale holder", "incomplete", func(h *lockHistory) { (*h)[0].Rejected = false }},
		{"no recovery", "incomplete", func(h *lockHistory) { *h = (*h)[:1] }},
	})
}
