package corruption

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// minBackoff is the pause after a failed conversion. It doubles up to maxBackoff.
	minBackoff = 20 * time.Millisecond
	maxBackoff = 5 * time.Second
	// warnAfter is how long a conversion may fail before that is logged, and warnInterval how often it
	// is logged then.
	warnAfter    = 5 * time.Second
	warnInterval = 10 * time.Minute
	// catchUpInterval is how often the copy takes new changes while other members compute fingerprints.
	catchUpInterval = 100 * time.Millisecond
)

// wholeCluster is the member ID of the CORRUPT alarm if no majority shows who is right, as in etcd.
const wholeCluster = 0

// A ConvertHost is the member that a Converter works for. Several goroutines call it at once.
type ConvertHost interface {
	Host
	// Mark proposes an entry of fsm.KindCompare, and returns its index once this member has applied it.
	Mark(ctx context.Context) (index uint64, err error)
	// AskFingerprint sends a request to Converter.Answer of another member and returns the answer.
	AskFingerprint(ctx context.Context, member uint64, request []byte) ([]byte, error)
	// Convert is defrag.Defragmenter.Convert.
	Convert(ctx context.Context, accept func(*fsm.Defrag) error) error
}

// A Converter adds checksums to this member's state file, if it is from etcd or an old version. Checksums must
// not certify old damage. So the checksummed copy replaces the file only if it matches the files of all
// voters at the same position in the log, or that of one voter whose checksums verify.
//
// Each member decides for itself, from its file alone. That covers restarts, learners, and members that
// receive a legacy file later.
type Converter struct {
	cfg     Config
	host    ConvertHost
	machine *fsm.Machine

	failure atomic.Pointer[error] // of the last attempt; nil once the file is converted

	mu       sync.Mutex
	expected map[uint64]func() // by the member that will propose a mark: ends Machine.ExpectMark
}

// NewConverter returns a Converter for the state file of a Machine.
func NewConverter(cfg Config, host ConvertHost, machine *fsm.Machine) *Converter {
	return &Converter{cfg: cfg, host: host, machine: machine, expected: map[uint64]func(){}}
}

// Run converts the state file whenever it is a legacy one, until ctx ends.
func (c *Converter) Run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.host.Changed()
		if c.due() {
			c.convertUntilDone(ctx)
			continue
		}
		select {
		case <-changed: // an install counts too
		case <-ctx.Done():
		}
	}
}

func (c *Converter) due() bool {
	view := c.host.View()
	return view.Served() && !c.machine.Checksummed() && !view.Following.Copying()
}

// Pending says what the conversion waits for, or returns "" if the file is checksummed. The text names no
// keys. Safe for concurrent use.
func (c *Converter) Pending() string {
	switch view, failure := c.host.View(), c.failure.Load(); {
	case c.machine.Checksummed():
		return ""
	case view.Following.Copying():
		return "waiting for the initial copy of the source cluster"
	case failure == nil:
		return "they are being added"
	case errors.Is(*failure, kv.ErrCorrupt):
		return "the database is damaged"
	default:
		return (*failure).Error()
	}
}

func label(e fsm.Member) string { return cmp.Or(e.Name, fmt.Sprintf("%x", e.ID)) }

func (c *Converter) convertUntilDone(ctx context.Context) {
	defer c.failure.Store(nil)
	nextWarning := time.Now().Add(warnAfter)
	for pause := minBackoff; c.due(); pause = min(2*pause, maxBackoff) {
		start := time.Now()
		err := c.convert(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}

		c.failure.Store(&err)
		if time.Now().After(nextWarning) {
			nextWarning = time.Now().Add(warnInterval)
			c.cfg.Log.Warn().Err(err).Msg("the database has no checksums yet; retrying")
		} else {
			c.cfg.Log.Debug().Err(err).Msg("the database has no checksums yet; retrying")
		}

		// Back off with jitter, plus the duration of the attempt, so that a large file is not copied continuously.
		if !wait.For(ctx, pause+rand.N(pause)+min(time.Since(start), warnInterval)) {
			return
		}
	}
}

func (c *Converter) convert(ctx context.Context) error {
	if _, err := c.witnesses(ctx, opStatus); err != nil { // before the cost of a copy
		return err
	}
	return c.host.Convert(ctx, func(run *fsm.Defrag) error { return c.compare(ctx, run) })
}

// witnesses returns this member and the voters that respond. It returns an error if they cannot
// confirm a copy, or if an earlier mismatch waits for an operator.
func (c *Converter) witnesses(ctx context.Context, request byte) ([]witness, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	if err := c.host.Linearize(ctx); err != nil {
		return nil, err
	}

	view := c.host.View()
	var all []witness
	for _, e := range view.Members.All() {
		if voter := !e.Learner && !e.Pending; voter || e.ID == c.cfg.ID {
			all = append(all, witness{id: e.ID, voter: voter})
		}
	}
	c.queryAll(ctx, all, []byte{request})

	// One member whose checksums verify can confirm the copy. Without one, all voters must respond and have no alarm.
	anyVerified := slices.ContainsFunc(all, func(w witness) bool { return w.err == nil && w.Verified })
	for _, w := range append([]witness{{id: wholeCluster}}, all...) {
		if anyVerified && w.id != c.cfg.ID {
			continue
		}
		if a, raised := view.Alarms.Get(pb.AlarmType_CORRUPT, w.id); raised && a.Own {
			return nil, fmt.Errorf("the members' data differs (CORRUPT alarm of member %x); replace the member that differs, "+
				"or run `conclave alarm disarm` to compare again", w.id)
		}
		if w.err != nil {
			e, _ := view.Members.Get(w.id)
			c.cfg.Log.Debug().Err(w.err).Str("member", label(e)).Msg("cannot compare the data before adding checksums")
			return nil, fmt.Errorf("all voters must compare their data first, and member %s does not respond", label(e))
		}
	}
	return all, nil
}

// compare returns nil if the other members confirm a complete copy. Otherwise it raises the alarm for
// those that differ.
func (c *Converter) compare(ctx context.Context, run *fsm.Defrag) error {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout+wait.Reading(run.Size()))
	defer cancel()

	all, err := c.witnesses(ctx, opExpect)
	if err != nil {
		return err
	}
	index, err := c.host.Mark(ctx)
	if err != nil {
		return err
	}

	collected := make(chan struct{})
	go func() {
		defer close(collected)
		c.queryAll(ctx, all, fingerprintRequest(index))
	}()

	copied, err := run.Fingerprint(index, wait.HalfSpeed(ctx))
	// Keep the copy up to date until all witnesses have responded.
	for tick := time.Tick(catchUpInterval); err == nil; {
		select {
		case <-tick:
			_, _, err = run.Step()
		case <-collected:
			return c.decide(ctx, copied, all)
		}
	}

	cancel()
	<-collected
	return err
}

func (c *Converter) decide(ctx context.Context, copied fsm.Fingerprint, all []witness) error {
	var hashes []Hashed
	var firstErr error
	differing := map[string]bool{}

	for _, w := range all {
		hashes = append(hashes, w.hashed())
		if w.err != nil {
			firstErr = cmp.Or(firstErr, fmt.Errorf("member %x: %w", w.id, w.err))
			continue
		}
		if w.Verified && maps.Equal(w.Buckets, copied.Buckets) {
			return nil
		}
		for _, name := range slices.Concat(slices.Collect(maps.Keys(w.Buckets)), slices.Collect(maps.Keys(copied.Buckets))) {
			if w.Buckets[name] != copied.Buckets[name] {
				differing[name] = true
			}
		}
	}

	if len(differing) == 0 {
		return firstErr
	}

	v := judge(hashes, 0)
	if v.split && v.complete {
		v.damaged = []uint64{wholeCluster}
	}
	if len(v.damaged) == 0 {
		return cmp.Or(firstErr, errors.New("the copy differs from the database"))
	}

	message := "found hash mismatch before adding checksums: replace these members"
	if v.split {
		message = "found hash mismatch before adding checksums, without a majority that identifies the corrupt member; " +
			"compare each member's data with a backup, remove the member that differs, then run `conclave alarm disarm`"
	}
	c.cfg.Log.Error().Strs("members", formatIDs(v.damaged)).Strs("buckets", slices.Sorted(maps.Keys(differing))).Strs("hashes", v.hashes).Msg(message)

	err := ErrDiffers
	for _, id := range v.damaged {
		err = errors.Join(err, c.host.RaiseAlarm(ctx, pb.AlarmType_CORRUPT, id))
	}
	return err
}

// A witness is a member that a copy is compared with.
type witness struct {
	id    uint64
	voter bool
	fsm.Fingerprint
	err error
}

func (w witness) hashed() Hashed {
	h := Hashed{Member: w.id, Voter: w.voter, Err: w.err, Verified: w.Verified}
	for name, sum := range w.Buckets {
		h.Sum += uint32(digest.Mix(digest.Hash([]byte(name), nil) + sum))
	}
	return h
}
