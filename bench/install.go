package main

import (
	"context"
	"fmt"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The state that an install transfers. It has large values, so that it is written quickly.
const (
	stateValue   = 64 << 10
	stateClients = 16
)

// catchUpPollInterval is the time between two comparisons of a new member's revision with the leader's.
// The member has caught up when it reaches the leader's revision of the previous comparison.
const catchUpPollInterval = 100 * time.Millisecond

// installTimeout bounds the time until the new member has caught up.
const installTimeout = time.Hour

// installResult is the result of one install.
type installResult struct {
	before, during float64 // writes per second
	catchUp        time.Duration
	leader, joiner memory
}

// installOnce fills a new cluster and adds a fourth member. Without clients, the cluster has one lease.
func (b *bench) installOnce(ctx context.Context, system string) (r installResult, err error) {
	k, err := b.startCluster(ctx, system)
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(k.dir)
	defer k.stop()

	fill := b.spec(k, opFill, stateClients)
	fill.Endpoints = k.endpoints()
	fill.Keys = max(b.state<<20/stateValue, 1)
	fill.Value = stateValue
	if b.clients == 0 { // on a quiet cluster, etcd's new member can hang if it is more than 5,000 entries behind
		fill.Keys = max(fill.Keys/2, 1)
		fill.Value = 2 * stateValue
	}
	fill.Duration = installTimeout // a limit; the load ends when everything is written
	if _, err := b.drive(ctx, k, fill); err != nil {
		return r, err
	}

	leader, err := k.leader(ctx)
	if err != nil {
		return r, err
	}
	if b.clients == 0 {
		if _, err := pb.NewLeaseClient(leader.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: hourTTL}); err != nil {
			return r, err
		}
	}

	w := newRateWriter(ctx, k.members, b.clients, b.value)
	defer w.close()
	if err := pause(ctx, b.warmup); err != nil {
		return r, err
	}
	if r.before, err = w.rate(func() error { return pause(ctx, b.duration) }); err != nil {
		return r, err
	}

	joiner, err := b.join(ctx, k, leader, asVoter)
	if err != nil {
		return r, err
	}

	watch := watchMemory(ctx, leader.proc.Pid(), joiner.proc.Pid())
	began := time.Now()
	bounded, cancel := context.WithTimeout(ctx, 20*time.Second+time.Duration(b.state)*3*time.Minute/1024)
	defer cancel()
	r.during, err = w.rate(func() error { return awaitCaughtUp(bounded, leader, joiner) })
	r.catchUp = time.Since(began)

	peaks := watch.close()
	r.leader, r.joiner = peaks[0], peaks[1]
	return r, err
}

// The ways to join.
const (
	asVoter   = false
	asLearner = true
)

// join adds one more member and starts it.
func (b *bench) join(ctx context.Context, k *cluster, leader *member, learner bool) (*member, error) {
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}

	url := k.certs.scheme() + ports[1]
	err = await(ctx, k.system+" to add a member", func(ctx context.Context) error {
		_, err := pb.NewClusterClient(leader.conn).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: learner})
		return err
	})
	if err != nil {
		return nil, err
	}

	if err := k.add(ports[0], ports[1]); err != nil {
		return nil, err
	}
	m := k.members[len(k.members)-1]
	m.state = "existing"
	if err := b.mountDisk(k, m); err != nil {
		return nil, err
	}
	return m, k.start(m)
}

// awaitCaughtUp waits until a new member has reached the leader's revision of the previous
// comparison.
func awaitCaughtUp(ctx context.Context, leader, joiner *member) error {
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()
	var goal int64
	for {
		joiner.conn.ResetConnectBackoff() // gRPC's pauses are not part of an install
		if status, err := joiner.statusWithin(ctx, time.Second); err == nil && goal > 0 && status.Header.Revision >= goal {
			return nil
		}
		if status, err := leader.statusWithin(ctx, time.Second); err == nil {
			goal = status.Header.Revision
		}
		if err := pause(ctx, catchUpPollInterval); err != nil {
			return fmt.Errorf("wait for the new member to catch up with revision %d: %w", goal, err)
		}
	}
}

func (m *member) statusWithin(ctx context.Context, limit time.Duration) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return m.status(ctx)
}
