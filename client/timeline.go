package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

// Lookup maps a time to a revision, or revisions to times.
type Lookup func(context.Context, *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error)

// Timeline returns the Lookup of a cluster. For etcd, it responds that no times are recorded.
func Timeline(cl *clientv3.Client) Lookup {
	return func(ctx context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error) {
		resp, err := conclavepb.NewTimelineClient(cl.ActiveConnection()).Lookup(ctx, r, WaitForReady)
		if status.Code(err) == codes.Unimplemented {
			return new(timeline.Index).Lookup(r, 0, 0, 0), nil
		}
		return resp, clientv3.ContextError(ctx, err)
	}
}

// Times returns when each revision was written. It is the zero time for a revision that has none.
func (lookup Lookup) Times(ctx context.Context, revisions []int64) ([]time.Time, error) {
	times := make([]time.Time, 0, len(revisions))
	for part := range slices.Chunk(revisions, timeline.MaxRevisions) {
		resp, err := lookup(ctx, &conclavepb.LookupRequest{Revisions: part})
		if err != nil {
			return nil, err
		}
		if len(resp.GetTimes()) != len(part) {
			return nil, fmt.Errorf("requested the times of %d revisions, got %d", len(part), len(resp.GetTimes()))
		}

		for _, second := range resp.GetTimes() {
			var t time.Time
			if second != 0 {
				t = time.Unix(second, 0)
			}
			times = append(times, t)
		}
	}
	return times, nil
}
