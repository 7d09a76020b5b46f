package member

import (
	"context"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-kv/conclave/member/corruption"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

func newConverter(m *Member) *corruption.Converter {
	cfg := corruption.Config{ID: m.cfg.ID, Name: m.cfg.Name, RequestTimeout: m.cfg.RequestTimeout, Log: m.cfg.Log}
	return corruption.NewConverter(cfg, convertHost{corruptionHost{m}}, m.machine)
}

// convertHost is the Member as its corruption.Converter sees it.
type convertHost struct{ corruptionHost }

func (h convertHost) Mark(ctx context.Context) (uint64, error) {
	ctx, cancel := h.withTimeout(ctx)
	defer cancel()
	index, err := h.proposer.Propose(ctx, fsm.ByMember, fsm.KindCompare, &emptypb.Empty{})
	if err != nil {
		return 0, err
	}
	return index.(uint64), nil
}

func (h convertHost) AskFingerprint(ctx context.Context, member uint64, request []byte) ([]byte, error) {
	return h.mesh.Call(ctx, member, kindFingerprint, request)
}

func (h convertHost) Convert(ctx context.Context, accept func(*fsm.Defrag) error) error {
	return h.defragmenter.Convert(ctx, accept)
}
