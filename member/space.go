package member

import (
	"context"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// How many bytes a request takes in addition to its keys and values, by etcd's estimate.
const (
	putOverhead   = 256
	leaseOverhead = 64
)

// quotaMonitor enforces the quota. The member is full when the used part of its state file plus its unwritten
// changes reaches the quota, or when one of its disks is nearly full and the voters with space are not a
// quorum. It then raises the alarm NOSPACE, and all members refuse requests that add data. Requests that free
// space, or that are needed to run the cluster, always pass. The member clears the alarm when it has not been
// full for a while.
//
// Each member decides for itself, because state files differ. The size of the file does not count, because a
// compaction does not shrink it, and must help at once.
type quotaMonitor struct {
	m       *Member
	log     zerolog.Logger
	quota   int64         // in bytes; below 0: none
	raising chan struct{} // held while the alarm is being raised
	times   quotaTimings

	// Used only by the goroutine of watch.
	diskFull          bool                 // the cause of this member's alarm is its disk
	headroomSince     time.Time            // since when there has been space; zero: there is none
	disconnectedSince map[uint64]time.Time // since when members with an alarm have been disconnected
}

func newQuotaMonitor(m *Member) *quotaMonitor {
	return &quotaMonitor{
		m: m, log: m.cfg.Log,
		quota: m.quota(), raising: make(chan struct{}, 1), times: defaultQuotaTimings, disconnectedSince: map[uint64]time.Time{},
	}
}

// usedBytes returns the bytes that count against the quota: those in use in the state file,
// and those that wait to be written to it.
func (m *Member) usedBytes() int64 { return m.machine.Used() + m.proposer.Unapplied() }

// check refuses a request that adds data when there is no space, or that an alarm forbids. Such a
// request would be refused when it is applied too, but by then it takes space in the log.
func (s *quotaMonitor) check(ctx context.Context, msg proto.Message) error {
	if err := s.checkAlarms(ctx, msg); err != nil {
		return err
	}
	n := requestCost(msg)
	switch {
	case n == 0:
		return nil
	case s.quota >= 0 && s.m.usedBytes()+n >= s.quota:
		s.raise(ctx)
		return ErrNoSpace
	case s.m.node.Full(): // before the full members have raised the alarm
		return ErrNoSpace
	}
	return nil
}

// checkAlarms refuses a request that an alarm forbids. A client may learn that the alarm was cleared before
// this member does, so checkAlarms catches up and checks again before it refuses.
func (s *quotaMonitor) checkAlarms(ctx context.Context, msg proto.Message) error {
	if s.m.refusedByAlarm(msg) == nil {
		return nil
	}
	if err := s.m.linearize(ctx); err != nil {
		return err
	}
	return s.m.refusedByAlarm(msg)
}

func (m *Member) refusedByAlarm(msg proto.Message) error {
	alarms := m.View().Alarms
	switch {
	case len(alarms.All()) == 0:
		return nil
	case alarms.StopWrites(), m.Damaged():
		return ErrCorruptCluster
	case alarms.Active(pb.AlarmType_NOSPACE) && requestCost(msg) > 0:
		return ErrNoSpace
	}
	return nil
}

// raise raises the alarm of this member and waits until this member knows it, so that a refused
// client finds it. If that fails, watch tries again.
func (s *quotaMonitor) raise(ctx context.Context) {
	select {
	case s.raising <- struct{}{}:
		defer func() { <-s.raising }()
	case <-ctx.Done():
		return
	}
	used := s.m.usedBytes()
	if _, raised := s.m.View().Alarms.Get(pb.AlarmType_NOSPACE, s.m.cfg.ID); !raised {
		s.log.Warn().Int64("used-bytes", used).Int64("quota-bytes", s.quota).Msg("out of space, rejecting writes: " + s.remedy())
	}
	if err := s.m.RaiseAlarm(ctx, pb.AlarmType_NOSPACE, s.m.cfg.ID); err != nil {
		s.log.Warn().Err(err).Int64("used-bytes", used).Int64("quota-bytes", s.quota).Msg("failed to raise the NOSPACE alarm")
	}
}

// remedy tells an operator what to do about a full member.
func (s *quotaMonitor) remedy() string {
	if low := s.m.node.LowDisk(); low != "" && s.m.node.Full() {
		return low + "; free up disk space"
	}
	return "the database has reached --quota-backend-bytes; delete unneeded keys and compact, or restart the members with a higher quota"
}

// requestCost returns how many bytes a request may add to the state, 0 if it adds no key and no lease.
func requestCost(msg proto.Message) int64 {
	switch r := msg.(type) {
	case *pb.PutRequest:
		return putOverhead + int64(len(r.Key)+len(r.Value))
	case *pb.LeaseGrantRequest:
		return leaseOverhead
	case *pb.TxnRequest:
		return max(opsCost(r.Success), opsCost(r.Failure))
	}
	return 0
}

func opsCost(ops []*pb.RequestOp) int64 {
	sum := int64(0)
	for _, op := range ops {
		switch r := op.Request.(type) {
		case *pb.RequestOp_RequestPut:
			sum += requestCost(r.RequestPut)
		case *pb.RequestOp_RequestTxn:
			sum += requestCost(r.RequestTxn)
		}
	}
	return sum
}
