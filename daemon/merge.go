package daemon

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/member/repair/merge"
	"github.com/conclave-kv/conclave/member/repair/rebuild"
)

// openSalvage prepares to read the intact parts of this member's files. Peers get them once this member
// runs or is in the repair stage. Before that, the mesh does not know which members were removed.
func (rp *repairer) openSalvage() {
	rp.salvage = merge.NewReader(rp.host.Dir.StatePath(), rp.asidePath())
	rp.salvage.Withhold = rp.corrupt
	rp.onClose("merge", rp.salvage.Close)
}

// corrupt reports whether this member has the CORRUPT alarm, or had it when it last ran.
func (rp *repairer) corrupt() bool {
	if m := rp.running.Load(); m != nil {
		return m.Damaged()
	}
	return rp.host.Recorded().Corrupt
}

// salvageRecord returns a verified copy of the record with an ID from any page of this member's files. It returns
// nil if there is none, or if this member may have given up the value.
func (rp *repairer) salvageRecord(ctx context.Context, id []byte) []byte {
	if note, err := rebuild.ReadHaltRecord(rp.host.Dir.StatePath()); err != nil || note.GaveUp(id, 0) {
		return nil
	}
	return rp.salvage.Value(ctx, id)
}

// asidePath returns where the repair stage keeps the newest damaged state file.
func (rp *repairer) asidePath() string { return rp.host.Dir.StatePath() + ".damaged" }

// merge is rebuild.Options.Merge.
func (rp *repairer) merge(ctx context.Context, s *rebuild.Stage, out string) error {
	o := merge.Options{State: s.State, Aside: rp.asidePath(), Out: out, MinIndex: s.MinIndex(), GaveUp: s.GaveUp, Mesh: s.Mesh}
	if found := repair.ValueDamage(s.Cause); found != nil {
		o.Needed = found.ID // with a placeholder the member would halt again
	}
	for _, server := range s.Members().GetServers() {
		if server.GetId() != s.Self {
			o.Peers = append(o.Peers, server.GetId())
		}
	}
	err := merge.Run(ctx, o)
	if errors.Is(err, merge.ErrNoDigests) {
		return fmt.Errorf("%w: %w", rebuild.ErrUnrecoverable, err)
	}
	return err
}
