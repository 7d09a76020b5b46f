package proposal

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Replicate proposes a client's request and waits until this member has applied it. It returns
// the response. Replicate estimates with v, the newest state, how long the request takes to
// apply. One that takes long first waits for earlier heavy ones. Errors: that of the request or of the
// caller's certificate, ErrRequestTooLarge, ErrTooManyRequests. After ErrTimeout, ErrTimeoutLeaderFail,
// ErrStopped or the error of ctx the outcome is unknown.
func (p *Proposer) Replicate(ctx context.Context, v *fsm.View, origin fsm.Origin, kind fsm.Kind, msg proto.Message) (any, error) {
	w := weigh(v.KV, msg)
	w.request = msg
	if origin.User != "" {
		w.keys += weighAuth(v, origin.User, msg)
	}
	if w.bytes > MaxKept {
		return nil, ErrRequestTooLarge
	}
	certificate, err := p.checkCertificate(ctx)
	if err != nil {
		return nil, err
	}

	return p.submit(ctx, w, certificate, func(dst []byte) ([]byte, error) {
		return fsm.AppendRequest(dst, kind, origin, msg)
	})
}
