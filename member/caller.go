package member

import (
	"context"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/member/shares"
)

// caller identifies the client of a request, for fair queuing.
func (m *Member) caller(ctx context.Context) shares.Caller {
	switch id := auth.FromContext(ctx); {
	case auth.IsMember(ctx):
		return shares.Caller{}
	case m.cfg.Caller != nil:
		return m.cfg.Caller(ctx)
	case id != nil:
		return shares.Caller{Name: id.User}
	}
	return shares.Caller{}
}
