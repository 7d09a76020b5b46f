package corruption

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// startTimeout bounds how long a start waits for the comparison. If it takes longer, the
// comparison after a compaction has to find a difference.
const startTimeout = 30 * time.Second

// AtStart compares this member's data with that of the others before it serves clients. Call it when the
// member has caught up. Error: ErrDiffers if a majority of the voters has other data. If members differ and
// no majority agrees, AtStart only logs that. For a large state it leaves the comparison to the leader, which
// runs one after each leader change and after compactions.
func (c *Checker) AtStart(ctx context.Context) error {
	view := c.host.View()
	if !c.cfg.AtStart || len(view.Members.All()) < 2 {
		return nil
	}
	if !view.KV.Small() && !c.host.Damaged() {
		c.cfg.Log.Info().Int("keys", view.KV.Len()).Msg("skipping initial corruption check because the database is large; the leader runs the check while members serve clients")
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c.cfg.Log.Info().Msg("starting initial corruption check")

	revision := view.KV.Rev()
	v := c.judge(c.HashAll(ctx, revision, false), ownCompaction)
	if len(v.damaged) > 0 || v.split {
		// A mismatch counts only if freshly computed hashes confirm it.
		recheck := c.judge(c.HashAll(ctx, revision, true), ownCompaction)
		if !slices.Equal(recheck.damaged, v.damaged) {
			v = comparison{}
		}
	}
	c.log(v, revision)

	if slices.Contains(v.damaged, c.cfg.ID) {
		return fmt.Errorf("%016x %w: %s", c.cfg.ID, ErrDiffers, c.remedy())
	}
	for _, id := range v.damaged {
		if err := c.host.RaiseAlarm(ctx, pb.AlarmType_CORRUPT, id); err != nil {
			return errors.Join(err, ctx.Err())
		}
	}

	if c.host.Damaged() && v.complete && !v.split {
		return c.host.ClearAlarm(ctx, pb.AlarmType_CORRUPT, c.cfg.ID) // its data were repaired
	}
	return nil
}
