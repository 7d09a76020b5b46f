package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// reportTimeout bounds the request to the source for a report. It is longer than
// connectTimeout, and shorter than doctor waits for the report.
const reportTimeout = 800 * time.Millisecond

// Health returns why clients can neither write nor read linearizably while this cluster
// follows another one. It returns nil if they can, or if no cluster is followed.
func (rl *Relay) Health(ctx context.Context) error {
	state := rl.Member.Following()
	if state == nil {
		return nil
	}
	if state.Copying() && rl.streams.connected() {
		return fmt.Errorf(`this cluster follows %s, and the copy is incomplete: wait until "conclave follow" has caught up`, state.Name)
	}

	err := errNoStream
	if !state.Copying() {
		err = rl.Sync(ctx)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errNoStream) || !rl.streams.connected():
		return fmt.Errorf(`this cluster follows %s, and "conclave follow" is not connected to this member: start it again, with the same arguments`, state.Name)
	}
	return fmt.Errorf(`this cluster follows %s, and cannot confirm that it has caught up (%s): check that cluster, and the output of "conclave follow"`, state.Name, rl.ErrorText(err))
}

// Report adds the state of following to a member's report.
func (rl *Relay) Report(ctx context.Context, r *conclavepb.RaftReport) {
	state := rl.Member.Following()
	if state == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	r.Follows = state.Name
	if err := rl.Health(ctx); err != nil {
		r.FollowError = err.Error()
		r.Troubles = append(r.Troubles, r.FollowError)
	}
}
