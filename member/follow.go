package member

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// followKeysBytes is about the size of one part of FollowKeys, in bytes.
const followKeysBytes = 256 << 10

// Following returns the cluster that this one follows, which takes the writes, or nil. Each new
// phase closes the channel of Changed. Following costs one atomic load.
func (m *Member) Following() *fsm.Following {
	if f := m.machine.View().Following; !f.Ended() {
		return f
	}
	return nil
}

// Shown waits until the state is readable. It is not while this cluster copies another one, because the state
// then mixes revisions. Errors: ErrCopying, ErrStopped.
func (m *Member) Shown(ctx context.Context) error {
	if !m.View().Following.Copying() {
		return nil
	}

	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	for {
		changed := m.Changed()
		if !m.View().Following.Copying() {
			return nil
		}
		select {
		case <-changed:
		case <-m.ctx.Done():
			return ErrStopped
		case <-ctx.Done():
			return ErrCopying
		}
	}
}

// FollowStatus describes the cluster that this one follows. The read is linearizable. Errors:
// those of a read.
func (m *Member) FollowStatus(ctx context.Context, r *conclavepb.FollowStatusRequest) (*conclavepb.FollowStatusResponse, error) {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, err
	}
	resp := m.followStatus()
	if !r.GetLeases() {
		return resp, nil
	}
	m.View().KV.Leases(func(l kv.Lease) bool {
		resp.Leases = append(resp.Leases, l.ID)
		return true
	})
	return resp, nil
}

func (m *Member) followStatus() *conclavepb.FollowStatusResponse {
	view := m.View()
	return &conclavepb.FollowStatusResponse{
		State: view.Following.State(), Revision: view.KV.Rev(), CompactRevision: view.KV.CompactRev(), AuthRevision: view.Auth.Revision(), ClusterId: m.cfg.ClusterID, AuthEnabled: view.Auth.Enabled(),
	}
}

// FollowStep replicates one step of following another cluster. It returns the status after the
// step, without the leases. Errors: ErrNotEmpty, ErrFollowsOther,
// ErrFollowStep, ErrFollowEnded, kv.ErrNoRecord, those of a
// proposal.
func (m *Member) FollowStep(ctx context.Context, r *conclavepb.FollowStep) (*conclavepb.FollowStatusResponse, error) {
	if err := m.proposeInternal(ctx, fsm.KindFollow, r); err != nil {
		return nil, err
	}
	return m.followStatus(), nil
}

// FollowKeys calls send with the existing keys, in parts, with the revisions of their newest
// records. Errors: those of a read, and of send.
func (m *Member) FollowKeys(ctx context.Context, send func(*conclavepb.FollowKeysResponse) error) error {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return err
	}

	part := &conclavepb.FollowKeysResponse{}
	size := 0
	var err error
	m.View().KV.EachNewest(func(key []byte, main int64, sub uint32) bool {
		part.Keys = append(part.Keys, &conclavepb.FollowKey{Key: key, Main: main, Sub: sub})
		// 16 bytes is an estimate for the revision and the framing of each key.
		if size += len(key) + 16; size >= followKeysBytes {
			err = send(part)
			part = &conclavepb.FollowKeysResponse{}
			size = 0
		}
		return err == nil
	})

	if err != nil || len(part.Keys) == 0 {
		return err
	}
	return send(part)
}

var followLagDesc = prometheus.NewDesc("conclave_follow_behind_revisions",
	"Replication lag behind the source cluster in revisions, as last reported by conclave follow. Absent if this cluster is not a replica.", nil, nil)

// collectFollowLag sends how far this member is behind the followed cluster, if there is one.
func (m *Member) collectFollowLag(out chan<- prometheus.Metric) {
	if view := m.View(); !view.Following.Ended() {
		out <- prometheus.MustNewConstMetric(followLagDesc, prometheus.GaugeValue, float64(max(view.Following.Newest-view.KV.Rev(), 0)))
	}
}
