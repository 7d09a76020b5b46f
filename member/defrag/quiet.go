package defrag

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// These say when a member defragments automatically.
const (
	// autoCheckInterval is how often a member checks whether it is worth it.
	autoCheckInterval = time.Minute
	// A defragmentation is worth it if at least autoMinFreeBytes bytes of the file are free, and at
	// least the file's size divided by autoFreeDivisor.
	autoMinFreeBytes = 64 << 20
	autoFreeDivisor  = 3
	// autoCooldown is the shortest time between two attempts.
	autoCooldown = 10 * time.Minute
	// turnTTL is how long a turn from the leader lasts. The member extends it every turnRenewInterval.
	turnTTL           = 30 * time.Second
	turnRenewInterval = 5 * time.Second
)

// errNotMyTurn: another member is defragmenting.
var errNotMyTurn = errors.New("another member is defragmenting its state file")

// errNotLeader: this member does not lead, and so gives no turns.
var errNotLeader = errors.New("not leader")

// errNoLeader: there is no leader that could give a turn.
var errNoLeader = errors.New("no leader")

// errMalformed: another member's request for a turn is malformed.
var errMalformed = errors.New("malformed request of a member")

// scheduler decides when the member defragments automatically: only one member does at a time, and only
// while its disk is not busy.
type scheduler struct {
	d               *Defragmenter
	interval        time.Duration
	minFree         int64
	lastAttempt     time.Time
	turnRequestedAt time.Time // when the leader was last asked for the turn
}

func newScheduler(d *Defragmenter) *scheduler {
	q := &scheduler{d: d, interval: autoCheckInterval, minFree: autoMinFreeBytes}
	if threshold := d.cfg.FreeFrom; threshold > 0 {
		q.minFree = threshold
		q.interval = time.Second
	}
	return q
}

// atStart implements --bootstrap-defrag-threshold-megabytes. Unlike in etcd, the member serves
// requests meanwhile.
func (q *scheduler) atStart(ctx context.Context) {
	if q.d.cfg.AtStart == 0 {
		return
	}
	total, inUse, err := q.d.machine.Size()
	if err == nil && total-inUse >= q.d.cfg.AtStart {
		q.d.serve(ctx, func() error { return nil })
		return
	}
	q.d.cfg.Log.Info().Int64("current-db-size-bytes", total).Int64("current-db-size-in-use-bytes", inUse).
		Int64("bootstrap-defrag-threshold-bytes", q.d.cfg.AtStart).Msg("Skipping defragmentation")
}

// maybeDefragment defragments if it is worth it, the disk has room and is not busy, and it is
// this member's turn. It does nothing while clients read snapshots, because those would end
// soon afterwards.
func (q *scheduler) maybeDefragment(ctx context.Context) {
	tooSoon := time.Since(q.lastAttempt) < autoCooldown && q.interval == autoCheckInterval
	if !q.d.cfg.Unasked || tooSoon || q.d.host.SnapshotsRead() {
		return
	}
	if !q.shouldDefragment() || q.d.host.DiskBusy() || q.requestTurn(ctx, turnAcquire) != nil {
		return
	}

	q.lastAttempt = time.Now()
	q.turnRequestedAt = time.Now()
	q.d.serve(ctx, func() error { return q.betweenSteps(ctx) })
	_ = q.requestTurn(ctx, turnRelease) // after an error the turn ends automatically
}

// shouldDefragment reports whether enough of the file is free, and the disk has room for a copy.
func (q *scheduler) shouldDefragment() bool {
	total, inUse, err := q.d.machine.Size()
	return err == nil && total-inUse >= max(q.minFree, total/autoFreeDivisor) && q.d.checkFreeSpace(inUse) == nil
}

// betweenSteps is called between steps. It waits up to a second for a busy disk, and extends the turn.
func (q *scheduler) betweenSteps(ctx context.Context) error {
	for range 10 { // a disk that stays busy is slow, and so are the steps
		if !q.d.host.DiskBusy() {
			break
		}
		if !wait.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}

	if time.Since(q.turnRequestedAt) < turnRenewInterval {
		return nil
	}
	q.turnRequestedAt = time.Now()
	return q.requestTurn(ctx, turnAcquire)
}

// A request to the leader about turns is one of these bytes.
const (
	turnAcquire = 't' // the member wants to begin or continue
	turnRelease = 'e'
)

// requestTurn sends turnAcquire or turnRelease to the leader.
func (q *scheduler) requestTurn(ctx context.Context, op byte) error {
	ctx, cancel := context.WithTimeout(ctx, turnRenewInterval)
	defer cancel()
	switch leader := q.d.host.Leader(); leader {
	case 0:
		return errNoLeader
	case q.d.cfg.ID:
		return q.d.turns.assign(q.d.cfg.ID, op, time.Now())
	default:
		return q.d.host.AskTurn(ctx, leader, []byte{op})
	}
}

// AnswerTurn gives another member its turn, or ends it, as the leader.
func (d *Defragmenter) AnswerTurn(from uint64, request []byte) error {
	if d.host.Leader() != d.cfg.ID {
		return errNotLeader
	}
	if len(request) != 1 {
		return errMalformed
	}
	return d.turns.assign(from, request[0], time.Now())
}

// turns lets one member at a time defragment automatically. After a change of leader there may be
// two for a while, which does no harm.
type turns struct {
	mu     sync.Mutex
	holder uint64 // 0: none
	expiry time.Time
}

func (t *turns) assign(member uint64, op byte, now time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.holder != 0 && t.holder != member && now.Before(t.expiry):
		return errNotMyTurn
	case op == turnRelease:
		t.holder = 0
	default:
		t.holder = member
		t.expiry = now.Add(turnTTL)
	}
	return nil
}
