package member

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/member/defrag"
)

const (
	// The disk counts as busy if the last commit to the state file took longer than busyCommit,
	// or if more than busyBacklog bytes wait for a commit.
	busyCommit  = 500 * time.Millisecond
	busyBacklog = 8 << 20
)

// Defragment returns the free space in this member's state file to the file system, and waits
// until that is done. The member serves requests meanwhile. The defragmentation continues even if
// ctx ends. Errors: those of fsm, too little space, ErrTooManyRequests, ErrStopped, that of ctx.
func (m *Member) Defragment(ctx context.Context) error {
	if ctx.Err() != nil { // do not start a copy that nobody waits for
		return contextError(ctx)
	}

	done, ok := m.defragmenter.Ask()
	if !ok {
		return ErrTooManyRequests
	}

	select {
	case err := <-done:
		if m.ctx.Err() != nil && err != nil {
			return ErrStopped
		}
		return err
	case <-ctx.Done():
		return contextError(ctx)
	case <-m.ctx.Done():
		return ErrStopped
	}
}

func newDefragmenter(m *Member) *defrag.Defragmenter {
	return defrag.New(defrag.Config{
		ID: m.cfg.ID, Unasked: m.cfg.BackgroundDefrag, FreeFrom: m.cfg.DefragFree, AtStart: m.cfg.DefragAtStart, Log: m.cfg.Log,
		DiskFree: m.diskFree, KeepReplaced: m.keepReplaced,
	}, defragHost{m}, m.machine)
}

// defragHost is the Member as its defrag.Defragmenter sees it.
type defragHost struct{ *Member }

func (h defragHost) AskTurn(ctx context.Context, leader uint64, request []byte) error {
	_, err := h.mesh.Call(ctx, leader, kindDefragTurn, request)
	return err
}

func (h defragHost) DiskBusy() bool {
	slow := h.committer.lastDuration() > busyCommit || h.node.Stuck() > busyCommit
	return slow || h.machine.Backlog() > busyBacklog || h.node.LowSpace()
}

func (h defragHost) SnapshotsRead() bool { return h.snapshots.Load() > 0 }

func (h defragHost) Defragmenting(active bool) { h.metrics.defragging.Set(boolToFloat(active)) }

func (h defragHost) Defragmented(took time.Duration) { h.metrics.defrags.Observe(took.Seconds()) }

// handleDefragTurn gives another member its turn, or ends it, as the leader.
func (m *Member) handleDefragTurn(_ context.Context, from uint64, request []byte) ([]byte, error) {
	return nil, m.defragmenter.AnswerTurn(from, request)
}
