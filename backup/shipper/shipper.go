package shipper

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// ErrTruncated means that the log no longer has an entry.
var ErrTruncated = errors.New("the log entry was truncated")

// Member is the Shipper's own member.
type Member interface {
	// Leads reports whether this member is the leader. The channel is closed when that may have changed.
	Leads() (bool, <-chan struct{})
	// Applied returns the position of the member's state, and the ID in the names of its backups.
	Applied() (at segment.Position, incarnation string)
	// Fork gives the cluster's backups a new ID, because those with this one have entries that the
	// cluster never committed.
	Fork(ctx context.Context, incarnation string) error
	// Sync returns when the member has applied all entries that were committed before the call.
	Sync(context.Context) error
	// Entry returns an applied entry. Error: ErrTruncated.
	Entry(index uint64) (segment.Entry, error)
	// Quiet reports whether an entry changes nothing for users.
	Quiet(segment.Entry) bool
	// Exchange sends this member's progress to the others, and returns theirs.
	Exchange(context.Context, Progress) []Progress
	// Base returns the index of the newest snapshot in the store, 0 if there is none.
	Base() uint64
	// Save writes a snapshot to a new file.
	Save(ctx context.Context, path string) (revision int64, err error)
	// Replay applies segments to a file of Save, and compares the result with the member's keys.
	// Error: backup.ErrDiffers. Any other means that the comparison failed.
	Replay(ctx context.Context, path string, from segment.Reader, segments segment.Run) error
}

// Progress is how far shipping has come.
type Progress struct {
	// Tip is the position from which it continues. It is zero if unknown.
	Tip segment.Position
	// Since is the index from which the store has all entries up to Tip. They can be restored only
	// with a snapshot at this index or a later one.
	Since uint64
}

// Options configure a Shipper.
type Options struct {
	Store  segment.Store
	Member Member
	// PerMemberStore says that every member has a store for itself. Otherwise only the leader ships.
	PerMemberStore bool
	// MaxLoss is how long a change may take to reach the store. Half of it is left for the upload.
	MaxLoss time.Duration
	// TrialSpan is how long the daily test restore collects segments. The first begins after that time.
	TrialSpan time.Duration
	Keep      backup.Keep
	// To and Keys: see segment.Writer.
	To   []backup.Recipient
	Keys string
	// Dir holds local copies of segments. Only the Shipper uses it.
	Dir         string
	Cluster, ID uint64
	Log         zerolog.Logger
}

// Stats are the statistics of a Shipper.
type Stats struct {
	// Shipping reports whether it is this member's turn. Otherwise only the counters are set.
	Shipping bool
	// Lag is the age of the oldest change that cannot be restored yet, 0 if there is none.
	Lag time.Duration
	// Revision is the last one that was shipped.
	Revision int64
	// Confirmed is when a listing last showed all segments after the newest snapshot. Until the first
	// listing, it is the start of the turn.
	Confirmed time.Time
	// Failure is why the last attempt to ship failed. Upkeep is why segments could not be merged,
	// deleted or checked. Damage names a damaged segment, or says why the test restore failed.
	Failure, Upkeep, Damage  string
	Segments, Failures, Gaps uint64
}

// Shipper is one member's part of continuous backup.
type Shipper struct {
	o               Options
	progressChanged chan struct{} // there is progress to send
	needBase        chan struct{} // Since has risen
	copyBytes       atomic.Int64  // an upper bound of the bytes in local copies

	trial     trial
	listCache listCache

	// Only the goroutine of Run uses these fields.
	writer  segment.Writer
	backlog backlog
	pending *segment.Summary // in pendingFile

	mu          sync.Mutex
	progress    Progress
	stats       Stats
	turn        turn
	recent      map[segment.Name]change
	failedTrial string
}

// turn is the state of one period in which this member ships.
type turn struct {
	startedAt                    time.Time
	attempted, resumed, conflict bool
	// unshippedSince is the time of the oldest change that is not shipped, and baseless since when the
	// segments continue no snapshot. Each is zero if that does not apply.
	unshippedSince, noBaseSince time.Time
}

// New returns a Shipper. It does nothing until Run is called.
func New(o Options) *Shipper {
	return &Shipper{
		o: o, progressChanged: make(chan struct{}, 1), needBase: make(chan struct{}, 1), recent: map[segment.Name]change{},
		writer: segment.Writer{Cluster: o.Cluster, Member: o.ID, To: o.To, Keys: o.Keys},
	}
}

func (s *Shipper) withLock(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *Shipper) state() (Progress, turn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress, s.turn
}

// Stats returns the current state.
func (s *Shipper) Stats() Stats {
	base := s.o.Member.Base()
	s.mu.Lock()
	defer s.mu.Unlock()

	stats := s.stats
	if !stats.Shipping {
		return Stats{Segments: stats.Segments, Failures: stats.Failures, Gaps: stats.Gaps}
	}

	stats.Revision = s.progress.Tip.Revision
	stats.Damage = cmp.Or(stats.Damage, s.failedTrial)
	if !s.turn.unshippedSince.IsZero() {
		stats.Lag = time.Since(s.turn.unshippedSince)
	}
	if !s.turn.noBaseSince.IsZero() && base < s.progress.Since {
		stats.Lag = max(stats.Lag, time.Since(s.turn.noBaseSince))
	}
	return stats
}

// MergeProgress notes another member's progress, and returns the best that either knows.
func (s *Shipper) MergeProgress(p Progress) Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.Tip.Index > s.progress.Tip.Index {
		s.progress.Tip = p.Tip
	}
	if p.Since > s.progress.Since {
		s.progress.Since = p.Since
		wait.Signal(s.needBase)
	}
	return s.progress
}

// advance notes this member's own progress.
func (s *Shipper) advance(p Progress) {
	s.MergeProgress(p)
	wait.Signal(s.progressChanged)
}

// Retain returns the index of the first entry that the log should keep, 0 for none.
func (s *Shipper) Retain() uint64 {
	if _, incarnation := s.o.Member.Applied(); incarnation == "" {
		return 0
	}
	p, _ := s.state()
	return max(p.Tip.Index, 1)
}

// MinIndex returns the lowest index that the newest snapshot must have. The channel receives a
// value when that may have risen.
func (s *Shipper) MinIndex() (uint64, <-chan struct{}) {
	p, t := s.state()
	if !t.resumed {
		return 0, s.needBase
	}
	return p.Since, s.needBase
}

// FirstBases returns the snapshots without which some segments in the store could not be restored.
// Until the upkeep has listed the segments, that may be any snapshot that they can continue.
func (s *Shipper) FirstBases(ctx context.Context) (names []backup.Name, err error) {
	c, complete, err := s.catalog(ctx, s.series())
	for _, b := range c.Snapshots {
		if !complete && b.Index > 0 {
			names = append(names, b.Name)
		}
	}
	for _, w := range c.Windows() {
		if len(w.Segments) > 0 {
			names = append(names, w.Bases[0].Name)
		}
	}
	return names, err
}

// resumeWait bounds how long a snapshot waits for shipping to resume.
const resumeWait = 10 * time.Second

// WaitResumed waits until this member has found that the segments in the store are its cluster's.
func (s *Shipper) WaitResumed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, resumeWait)
	defer cancel()
	for {
		_, t := s.state()
		if _, incarnation := s.o.Member.Applied(); t.resumed || incarnation == "" {
			return nil
		} else if t.conflict || !wait.For(ctx, 10*time.Millisecond) {
			return errors.New(cmp.Or(s.Stats().Failure, "continuous backup has not found its last segment yet"))
		}
	}
}

// Continues is called before a snapshot is taken, and reports whether segments may continue it. It
// waits for shipping to resume, so that the snapshot is not just too early for the first segment.
func (s *Shipper) Continues(ctx context.Context) bool {
	if _, t := s.state(); !t.attempted {
		_ = s.WaitResumed(ctx) // the snapshot is a backup even without segments
	}
	_, incarnation := s.o.Member.Applied()
	return incarnation != ""
}

const (
	// exchangeInterval is how often members compare their progress while nothing is shipped.
	exchangeInterval = 30 * time.Second
	// conflictPause is the pause before a store with another history is examined again.
	conflictPause = time.Minute
	// finalTimeout bounds how long the last segment may delay a shutdown.
	finalTimeout = 2 * time.Second
)

// Run ships changes until ctx is canceled, and then makes one more attempt.
func (s *Shipper) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer s.clearCopies()
	defer workers.Wait()
	s.clearCopies()

	workers.Go(func() { s.runUpkeep(ctx) })
	workers.Go(func() { s.runTrials(ctx) })
	if !s.o.PerMemberStore {
		workers.Go(func() {
			for ctx.Err() == nil {
				s.exchange(ctx)
				select {
				case <-s.progressChanged:
				case <-time.After(exchangeInterval):
				case <-ctx.Done():
				}
			}
		})
	}

	for ctx.Err() == nil {
		ownTurn, changed := s.o.Member.Leads()
		if s.o.PerMemberStore {
			ownTurn = true
			changed = nil
		}
		s.setTurn(ownTurn)

		var next <-chan time.Time
		if ownTurn {
			next = time.After(s.o.MaxLoss / 2)
			s.report(ctx, s.step(ctx))
			if _, t := s.state(); t.conflict {
				next = time.After(conflictPause)
			}
		}

		select {
		case <-next:
		case <-changed:
		case <-ctx.Done():
		}
	}

	// The final attempt. If a segment is pending, the first step only uploads it, and a second one ships the later entries.
	if _, t := s.state(); t.resumed {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalTimeout)
		defer cancel()
		hadPending := s.pending != nil
		if err := s.step(ctx); err == nil && hadPending {
			s.report(ctx, s.step(ctx))
		} else {
			s.report(ctx, err)
		}
	}
}

func (s *Shipper) exchange(ctx context.Context) {
	if _, incarnation := s.o.Member.Applied(); incarnation == "" {
		return
	}
	own, _ := s.state()
	for _, p := range s.o.Member.Exchange(ctx, own) {
		s.MergeProgress(p)
	}
}

// setTurn begins or ends this member's turn.
func (s *Shipper) setTurn(mine bool) {
	unchanged := false
	s.withLock(func() {
		if unchanged = mine == s.stats.Shipping; !unchanged {
			s.stats.Shipping = mine
			s.stats.Failure = ""
			s.stats.Upkeep = ""
			s.stats.Damage = ""
			s.turn = turn{startedAt: time.Now(), unshippedSince: time.Now()}
			s.stats.Confirmed = time.Now()
		}
	})
	if !unchanged {
		s.pending = nil
		s.backlog = backlog{}
		s.clearCopies()
	}
}

// clearCopies removes all local files. They are only a cache.
func (s *Shipper) clearCopies() {
	s.copyBytes.Store(0)
	if err := os.RemoveAll(s.o.Dir); err != nil {
		s.o.Log.Warn().Err(err).Msg("cannot remove the local copies of backup segments")
	}
}

// report records the outcome of a step. It logs only the first of consecutive failures.
func (s *Shipper) report(ctx context.Context, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch lastFailure := s.stats.Failure; {
	case err == nil && lastFailure != "":
		s.o.Log.Info().Msg("continuous backup has resumed")
	case err != nil && lastFailure == "":
		s.o.Log.Error().Err(err).Int64("revision", s.progress.Tip.Revision).Msg("continuous backup failed; retrying")
	}

	s.stats.Failure = ""
	if err != nil {
		s.stats.Failure = err.Error()
		s.stats.Failures++
	}
}
