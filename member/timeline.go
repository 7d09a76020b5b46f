package member

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// LookupTimes maps a time to a revision, and revisions to times. The read is linearizable. Errors: those
// of a read.
func (m *Member) LookupTimes(ctx context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error) {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, err
	}
	return m.View().LookupTimes(r, time.Now().Unix()), nil
}
