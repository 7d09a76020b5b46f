package member

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// AnchorAudit stores the hash of a record of this member's audit log in the replicated state.
// seq is the record's number. Errors: ErrNotCapable until the feature level is raised,
// fsm.ErrAnchorBack, those of a proposal.
func (m *Member) AnchorAudit(ctx context.Context, seq uint64, hash [32]byte) error {
	return m.proposeInternal(ctx, fsm.KindAuditAnchor, &conclavepb.AuditAnchor{
		Member: m.cfg.ID, Seq: seq, Hash: hash[:], Time: time.Now().UnixMilli(),
	})
}

// AuditHead returns the newest anchor of this member's audit log that this member knows, zeros
// if there is none.
func (m *Member) AuditHead() (seq uint64, hash [32]byte) {
	a, _ := m.View().Anchors.Newest(m.cfg.ID)
	return a.Seq, a.Hash
}

// Anchors returns the anchors of a member's audit log. The read is linearizable. Errors: those
// of a read.
func (m *Member) Anchors(ctx context.Context, r *conclavepb.AnchorsRequest) (*conclavepb.AnchorsResponse, error) {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, err
	}
	resp := &conclavepb.AnchorsResponse{}
	for _, a := range m.View().Anchors.Of(r.GetMember()) {
		resp.Anchors = append(resp.Anchors, &conclavepb.Anchor{Seq: a.Seq, Hash: a.Hash[:], Time: a.Time})
	}
	return resp, nil
}
