package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
)

const (
	// batchSize is how many values are fetched and written together.
	batchSize = 32
	// The pause between attempts grows from minRetryDelay to maxRetryDelay while nothing changes.
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
	// healthTimeout is how long a leader waits to hear which members could take over.
	healthTimeout = time.Second
)

// ErrHalted is the error of a Host that has halted, so that a rebuild repairs its values.
var ErrHalted = errors.New("the member has halted")

// Host is the member that a Repairer works for.
type Host interface {
	Reader
	// Unreadable returns the values that are Damaged or Missing here. Found gets a signal when there
	// may be more of them.
	Unreadable() map[Rev]State
	Found() <-chan struct{}
	// Restore overwrites values with intact records, and SetAside makes damaged ones Missing. Both are
	// durable, and return the file that keeps the damaged bytes, if any.
	Restore(records map[Rev][]byte) (restored int, aside string, err error)
	SetAside(revs []Rev) (aside string, err error)
	// DeclareLost commits the entry that makes values Lost, and returns when it is applied here.
	DeclareLost(ctx context.Context, revs []Rev) error

	// Peers returns all other members, learners included.
	Peers() []uint64
	IsLeader() bool
	MoveLeader(ctx context.Context, to uint64) error
}

// Config configures a Repairer.
type Config struct {
	Mesh    Mesh
	History *repairlog.History
	Timeout time.Duration // of one request to the other members
	// Salvage, if set, returns a verified record from unused pages or files of this member, or nil. It is
	// slow, and the last source before a value is set aside.
	Salvage func(ctx context.Context, id []byte) []byte
	Log     zerolog.Logger
}

// A Repairer repairs the values of one member.
type Repairer struct {
	cfg  Config
	host Host

	busy       chan struct{} // has an element while values are repaired
	lastLogged string        // the last error that Run has logged
}

// New returns a Repairer. Run begins its work.
func New(cfg Config, host Host) *Repairer {
	return &Repairer{cfg: cfg, host: host, busy: make(chan struct{}, 1)}
}

// runExclusive runs one pass of repairs at a time, and records its outcome.
func (r *Repairer) runExclusive(ctx context.Context, pass func(*outcome) error) error {
	select {
	case r.busy <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-r.busy }()
	var out outcome
	defer r.record(&out)
	return pass(&out)
}

// Run repairs values as they are found, until ctx is done.
func (r *Repairer) Run(ctx context.Context) {
	pause := minRetryDelay
	for {
		var retry <-chan time.Time
		if r.attempt(ctx) {
			pause = minRetryDelay
		} else {
			retry = time.After(wait.Jitter(pause))
			pause = min(2*pause, maxRetryDelay)
		}

		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-r.host.Found():
			if retry != nil && !wait.For(ctx, minRetryDelay) { // clients may keep finding the same damage
				return
			}
		}
	}
}

// attempt takes the next step for each unreadable value. It reports whether there was none.
func (r *Repairer) attempt(ctx context.Context) (clean bool) {
	values := r.host.Unreadable()
	if len(values) == 0 {
		r.lastLogged = ""
		return true
	}

	err := r.cfg.History.Allow()
	if err == nil {
		err = r.runExclusive(ctx, func(out *outcome) error { return r.repair(ctx, r.host.Unreadable(), out) })
	} else {
		for rev := range values {
			r.host.ReadValue(rev) // so that the host forgets values that are compacted by now
		}
	}
	if errors.Is(err, ErrHalted) {
		return true
	}

	if err != nil && ctx.Err() == nil && err.Error() != r.lastLogged {
		r.lastLogged = err.Error()
		r.cfg.Log.Error().Err(err).Int("count", len(values)).Msg("cannot repair damaged values")
	}

	if slices.Contains(slices.Collect(maps.Values(values)), Damaged) && r.host.IsLeader() {
		r.transferLeadership(ctx)
	}
	return false
}

// outcome sums up one pass, which is one incident in the history.
type outcome struct {
	restored, lost int
	sources        []string
	aside          string
}

// repair makes one pass over values. A peer that fails is not asked again in this pass.
func (r *Repairer) repair(ctx context.Context, values map[Rev]State, out *outcome) error {
	peers := r.host.Peers()
	responding := slices.Clone(peers)
	var errs []error

	for revs := range slices.Chunk(slices.Collect(maps.Keys(values)), batchSize) {
		answers := r.gather(ctx, responding, revs)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, a := range answers {
			if a.Err != nil {
				responding = slices.DeleteFunc(responding, func(id uint64) bool { return id == a.Peer })
				errs = append(errs, fmt.Errorf("member %x may have a copy, but did not respond", a.Peer))
			}
		}
		if err := r.execute(ctx, newPlan(revs, answers, peers), out); err != nil {
			return err
		}
	}

	if out.restored+out.lost == len(values) {
		return nil
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

// gather returns this member's own answer, whose Peer is 0, and then those of peers if they are needed.
func (r *Repairer) gather(ctx context.Context, peers []uint64, revs []Rev) []PeerResponse {
	own := PeerResponse{}
	for _, rev := range revs {
		own.Copies = append(own.Copies, r.host.ReadValue(rev))
	}
	if !slices.ContainsFunc(own.Copies, func(c Copy) bool { return c.State == Damaged || c.State == Missing }) {
		return []PeerResponse{own}
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Timeout)
	defer cancel()
	return append([]PeerResponse{own}, FetchCopies(ctx, r.cfg.Mesh, peers, revs)...)
}

func (r *Repairer) execute(ctx context.Context, p plan, out *outcome) (err error) {
	if r.cfg.Salvage != nil {
		p.setAside = slices.DeleteFunc(p.setAside, func(rev Rev) bool {
			record := r.cfg.Salvage(ctx, []byte(rev.ID))
			if record != nil {
				p.restore[rev] = record
				p.sources = append(p.sources, "an earlier copy on this member's disk")
			}
			return record != nil
		})
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if len(p.restore) > 0 {
		restored, aside, err := r.host.Restore(p.restore)
		if err != nil {
			return err
		}
		out.restored += restored
		out.aside = cmp.Or(aside, out.aside)
		out.sources = append(out.sources, p.sources...)
	}

	if len(p.setAside) > 0 {
		if out.aside, err = r.host.SetAside(p.setAside); err != nil {
			return err
		}
		r.cfg.Log.Warn().Int("count", len(p.setAside)).Str("set-aside", out.aside).Msg("no reachable member has a copy of damaged values")
	}

	if len(p.lose) > 0 {
		ctx, cancel := context.WithTimeout(ctx, r.cfg.Timeout)
		defer cancel()
		if err := r.host.DeclareLost(ctx, p.lose); err != nil {
			return fmt.Errorf("mark values as lost: %w", err)
		}
		out.lost += len(p.lose)
	}
	return nil
}

func (r *Repairer) record(out *outcome) {
	const damage = "values failed their checksums"
	if out.restored > 0 {
		slices.Sort(out.sources)
		source := strings.Join(slices.Compact(out.sources), ", ")
		r.cfg.History.Record(repairlog.Repair{Kind: repairlog.Values, Damage: damage, Source: source, Count: out.restored, Aside: out.aside})
	}
	if out.lost > 0 {
		r.cfg.History.Record(repairlog.Repair{Kind: repairlog.Lost, Damage: damage, Source: "none", Count: out.lost})
	}
}

// transferLeadership transfers leadership to a member that knows of no damage. Without one this member keeps
// it, so that leadership does not rotate among damaged members.
func (r *Repairer) transferLeadership(ctx context.Context) {
	askCtx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	for _, a := range FetchCopies(askCtx, r.cfg.Mesh, r.host.Peers(), nil) {
		if a.Healthy && r.host.MoveLeader(ctx, a.Peer) == nil {
			r.cfg.Log.Info().Str("to", fmt.Sprintf("%x", a.Peer)).Msg("transferred leadership because this member found damaged data")
			return
		}
	}
}

// MayShareState returns nil if this member's state may replace that of peer. It first takes from the
// peer the values that are unreadable here, because the peer may have their last copies.
func (r *Repairer) MayShareState(ctx context.Context, peer uint64) error {
	if len(r.host.Unreadable()) == 0 {
		return nil
	}
	return r.runExclusive(ctx, func(out *outcome) error { return r.takeFrom(ctx, peer, out) })
}

func (r *Repairer) takeFrom(ctx context.Context, peer uint64, out *outcome) error {
	for revs := range slices.Chunk(slices.Collect(maps.Keys(r.host.Unreadable())), batchSize) {
		answers := r.gather(ctx, []uint64{peer}, revs)
		if err := answers[len(answers)-1].Err; err != nil {
			return fmt.Errorf("member %x may have the only copy of values that are damaged here, and did not respond: %w", peer, err)
		}
		p := newPlan(revs, answers, []uint64{peer})
		if len(p.restore) == 0 {
			continue
		}
		if err := r.cfg.History.Allow(); err != nil {
			return fmt.Errorf("values that are damaged here have an intact copy: %w", err)
		}
		if err := r.execute(ctx, plan{restore: p.restore, sources: p.sources}, out); err != nil {
			return err
		}
	}
	return nil
}
