package backup

import (
	"context"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// Member is the Keeper's own member.
type Member interface {
	// Leads reports whether this member is the leader. The channel is closed when that
	// may have changed.
	Leads() (bool, <-chan struct{})
	// Save writes a snapshot to a new file, opens it as a check, and returns its revision.
	// After an error it leaves no file.
	Save(ctx context.Context, path string) (revision int64, err error)
	// Try restores a file of Save into dir, which the caller removes, and compares its keys
	// with those of the members. Error: ErrDiffers.
	Try(ctx context.Context, path, dir string) error
	// Stored is called after each backup that this member stored.
	Stored(Good)
	// Tell sends the newest backup that this member knows to the other members, and returns
	// the newest that they know. Either may be zero.
	Tell(context.Context, Good) Good
	// Incomplete reports whether a file of Save lacks values.
	Incomplete(path string) (bool, error)
	// IsolatedSince returns a time at which this member's state was current, if no leader confirms that it
	// still is, and otherwise the zero time.
	IsolatedSince(context.Context) time.Time
	// AdoptedAt returns when the running cluster adopted the built-in CA, or the zero time.
	AdoptedAt() time.Time
}

// Good is a backup that was stored, and compared with what was sent.
type Good struct {
	Name Name
	Size int64
	At   time.Time // when its snapshot was asked for, by this process's monotonic clock
	// Settings is a digest of the encryption keys and of the command that it was stored with.
	Settings string
}

// Options configure a Keeper.
type Options struct {
	Store  Store
	Member Member
	// Examiner is nil if the store cannot be listed.
	Examiner Examiner
	// Continuous is nil without continuous backup.
	Continuous Continuous
	// Own says that every member has such a store for itself. Otherwise the members share
	// one, and the leader takes the backups.
	Own bool
	// Every is the backup interval, and so bounds the writes that a restore may lose. It is at least MinEvery.
	Every time.Duration
	Keep  Keep
	// To are the public keys to which backups are encrypted. With none they are not encrypted.
	To []Recipient
	// Dir is where a snapshot waits until it is in the store. Only the Keeper uses it.
	Dir         string
	Cluster, ID uint64           // of this member
	Now         func() time.Time // the clock for the timestamps in names
	Log         zerolog.Logger
	// Incarnation returns the ID for the names of backups, or "" while there is none. That is the
	// cluster's incarnation ID, or a new one after a rollback. It may be nil.
	Incarnation func() string
}

// MinEvery is the shortest interval between backups.
const MinEvery = time.Minute

// leadTime is how long before the end of the interval a backup begins, which leaves time for
// further attempts.
func (o Options) leadTime() time.Duration { return min(o.Every/4, time.Hour) }

func (o Options) period() time.Duration { return o.Every - o.leadTime() }

// stallTimeout is how long the store may accept nothing before an attempt is aborted.
func (o Options) stallTimeout() time.Duration {
	return min(max(o.leadTime()/3, 10*time.Second), 10*time.Minute)
}

// Stats are the statistics of a Keeper.
type Stats struct {
	// Last is the newest stored backup that this member knows, zero if none.
	Last Good
	// Confirmed is when this member last found Last in the store, or stored it. It is zero if it never did.
	Confirmed time.Time
	// Waiting is the file of a newer snapshot that is not in the store yet, empty if none.
	Waiting   string
	WaitingAt time.Time
	// Failures counts the failed attempts of this member. Failure is why the newest attempt
	// failed, empty if it did not.
	Failures uint64
	Failure  string
	// Took is how long this member's last backup took. Tried is when it last restored a
	// snapshot as a check.
	Took  time.Duration
	Tried time.Time
	// RetentionFailure is why old backups could not be deleted, empty if they could.
	RetentionFailure string
	// RetentionWarning is a message if the store keeps expired backups, because of versions or locks.
	RetentionWarning string
	// Others is a message if the store also has backups of other histories. Conflict is one if
	// such a history has writes that this cluster does not have.
	Others, Conflict string
}

// Keeper takes backups when they are due, and deletes old ones. When the next one is due
// follows from the newest verified backup alone, so that another member can continue at any time.
type Keeper struct {
	opts     Options
	settings string        // see Good
	newer    chan struct{} // Heard has noted a newer backup
	request  chan struct{} // Take was called

	// Only the goroutine of Run uses these fields.
	staged   stagedSnapshot
	record   record
	retry    wait.Backoff
	storeOK  bool // the last use of the store, in the current role, succeeded
	lastScan time.Time

	mu        sync.Mutex
	stats     Stats
	missing   Name      // a backup that other members may report, and that is not in the store
	requested time.Time // of the last call of Take
}

// New returns a Keeper. It does nothing until Run is called.
func New(o Options) *Keeper {
	retry := wait.Backoff{Min: o.leadTime() / 16, Max: o.leadTime() / 2}
	return &Keeper{opts: o, retry: retry, settings: o.settings(), newer: make(chan struct{}, 1), request: make(chan struct{}, 1)}
}

// Stats returns the current state. It may be called at any time.
func (k *Keeper) Stats() Stats {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stats
}

func (k *Keeper) update(change func(*Stats)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.stats)
}

// Heard notes the newest backup that another member knows, and returns the newest that
// either knows.
func (k *Keeper) Heard(g Good) Good {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch last := &k.stats.Last; {
	case g.Name == k.missing:
	case g.Name == last.Name: // an echo, whose age omits the time in transit
	case g.At.After(last.At):
		*last = g
		wait.Signal(k.newer)
	}
	return k.stats.Last
}

// Run takes backups until ctx is canceled.
func (k *Keeper) Run(ctx context.Context) {
	k.loadRecord()
	k.resumeStaged()
	if !k.opts.Own { // the leader may have told the others before this member ran
		k.Heard(k.opts.Member.Tell(ctx, k.Stats().Last))
	}

	for wasResponsible := false; ; {
		responsible, changed := k.opts.Member.Leads()
		if k.opts.Own {
			responsible = true
			changed = nil
		}
		if responsible != wasResponsible {
			wasResponsible = responsible
			k.storeOK = false
			k.retry.Reset()
			k.update(func(s *Stats) { s.RetentionFailure, s.RetentionWarning, s.Others, s.Conflict = "", "", "", "" }) // the leader reports these
		}

		var recheck <-chan time.Time
		var newer <-chan struct{}
		if responsible {
			_, newer = k.minIndex()
			recheck = time.After(k.runOnce(ctx))
		} else {
			recheck = k.standBy(ctx, changed)
			newer = k.newer
		}

		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-recheck:
		case <-newer:
		case <-k.request:
		}
	}
}

// recheckInterval is how often the store is examined while no backup is due: after a failure, or if
// the Keeper watches it.
const recheckInterval = time.Minute

// standBy is the work of a member that is not the leader: it tests its own access to the store,
// until that succeeds. It gives up when the leader changes, so that it can start taking backups at once.
func (k *Keeper) standBy(ctx context.Context, changed <-chan struct{}) (recheck <-chan time.Time) {
	defer k.dropSuperseded()
	if k.storeOK {
		return nil
	}

	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	})

	_, err := k.scanStore(ctx)
	if err == nil {
		err = k.probe(ctx)
	}
	k.recordOutcome(ctx, err)
	if err == nil {
		return nil
	}
	return time.After(recheckInterval)
}

// runOnce takes a backup if one is due, and returns when to look again.
func (k *Keeper) runOnce(ctx context.Context) time.Duration {
	// While the store works, wait for the next backup or, if the store is watched, for its next examination.
	if untilDue := k.untilDue(); untilDue > 0 && k.storeOK && !k.monitorsStore() {
		return untilDue
	} else if pause := min(untilDue, recheckInterval-time.Since(k.lastScan)); pause > 0 && k.storeOK {
		return pause
	}

	start := time.Now()
	stop := k.keepConfirming(ctx)
	stored, err := k.backUp(ctx)
	stop()
	if stored {
		k.update(func(s *Stats) { s.Took = time.Since(start) })
	}
	k.recordOutcome(ctx, err)

	untilDue := k.untilDue()
	if err == nil {
		k.retry.Reset()
	}
	switch {
	case err == nil && !k.monitorsStore():
		return untilDue
	case err == nil || untilDue > 0:
		return min(untilDue, recheckInterval)
	}

	// A backup is due and has failed. Back off, but retry about when the staged snapshot becomes stale.
	pause := k.retry.Next()
	if k.staged.exists() {
		pause = min(pause, max(k.untilStale(), k.opts.leadTime()/16))
	}
	return pause
}

// monitorsStore reports whether the store is examined between backups: to confirm them and to notice other
// clusters, or until an operator has resolved a conflict.
func (k *Keeper) monitorsStore() bool {
	return k.opts.Examiner != nil || k.Stats().Conflict != ""
}

// untilDue returns how long until the next backup is due. A backup that was stored with other
// settings does not count: its key may be lost.
func (k *Keeper) untilDue() time.Duration {
	last := k.Stats().Last
	counts := !last.At.IsZero() && k.mayOwn(last.Name) && last.Settings == k.settings
	if !counts || !k.isRecentEnough(last.Name, last.At) {
		return 0
	}
	return time.Until(last.At.Add(k.opts.period()))
}

// recordOutcome puts the outcome of an attempt into the statistics, and logs a failure.
func (k *Keeper) recordOutcome(ctx context.Context, err error) {
	k.storeOK = err == nil
	k.mu.Lock()
	defer k.mu.Unlock()
	s := &k.stats
	switch {
	case err == nil:
		s.Failure = ""
	case ctx.Err() == nil: // otherwise the attempt was interrupted
		s.Failures++
		s.Failure = err.Error()
		k.opts.Log.Error().Err(err).Str("newest", s.Newest()).Msg("backup failed; retrying")
	}
}

// age returns how old a backup is by the clock. If its time is in the future, the age is unknown,
// and it counts as old.
func (k *Keeper) age(n Name) time.Duration {
	if age := k.opts.Now().Sub(n.Time); age >= 0 {
		return age
	}
	k.opts.Log.Warn().Stringer("name", n).Msg("the newest backup has a timestamp in the future: the clock of a member is or was wrong")
	return k.opts.Every
}

// Newest names the newest backup that can be restored: one in the store, or a file on this
// member's disk.
func (s Stats) Newest() string {
	switch {
	case s.Waiting != "":
		return s.Waiting
	case s.Last.At.IsZero():
		return "none"
	}
	return s.Last.Name.String()
}

// NewestAt returns the time at which the snapshot of Newest was requested, zero if there is none.
func (s Stats) NewestAt() time.Time {
	if s.Waiting != "" {
		return s.WaitingAt
	}
	return s.Last.At
}
