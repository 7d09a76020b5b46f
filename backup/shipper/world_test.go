package shipper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

var (
	incarnation = strings.Repeat("ab", 16)
	forked      = strings.Repeat("cd", 16)
	errDown     = errors.New("the store is down")
	errFull     = errors.New("the bucket is full")
)

// faults are those of the store and the network.
type faults struct {
	down, full    bool
	dropResponses bool             // responses to uploads
	delay         time.Duration    // of uploads, which complete even if their sender gives up
	stale         map[string]int64 // the listing, if it is frozen
	partitioned   bool             // members cannot reach each other
	hang          bool             // requests to dead members time out
}

// simCluster is a cluster of three members with one log, and their store, in fake time.
type simCluster struct {
	t         *testing.T
	dir       string
	maxLoss   time.Duration
	retain    uint64  // how many entries the log keeps at most for shipping
	bucket    *bucket // if set, it replaces objects and their faults
	hasKeeper bool    // a Keeper takes the snapshots

	mu        sync.Mutex
	log       []segment.Entry // by index; Revision is always set
	first     uint64
	leader    int
	changed   chan struct{}
	members   [3]*simMember
	objects   map[string][]byte
	puts      int
	base      uint64
	snapshots int
	replayed  []int // the number of changes in each trial
	diverge   bool
	branch    string
	lowLevel  bool // the cluster cannot start a branch
	faults
}

func newSimCluster(t *testing.T, maxLoss time.Duration, prepare ...func(*simCluster)) *simCluster {
	w := &simCluster{t: t, dir: t.TempDir(), maxLoss: maxLoss, retain: 1 << 30, first: 1, branch: incarnation, changed: make(chan struct{}), objects: map[string][]byte{}}
	w.log = []segment.Entry{{}, {Index: 1, Term: 1, Revision: 1}}
	for _, f := range prepare {
		f(w)
	}
	for i := range w.members {
		w.start(i)
	}

	t.Cleanup(func() {
		for _, m := range w.members {
			m.stop()
		}
	})
	w.advance(time.Second, 0)
	return w
}

func (w *simCluster) withLock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *simCluster) setFaults(f faults) { w.withLock(func() { w.faults = f }) }

func (w *simCluster) start(i int) {
	m := &simMember{cluster: w, id: i}
	m.Shipper = New(Options{
		Store: m.store(), Member: m, MaxLoss: w.maxLoss, TrialSpan: 10 * time.Minute, Keep: backup.Keep{Days: 7}, Dir: filepath.Join(w.dir, fmt.Sprint(i)),
		Cluster: 1, ID: uint64(i + 1), Log: zerolog.Nop(),
	})

	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	m.stop = func() { w.withLock(func() { m.dead = true }); cancel(); running.Wait() }
	w.withLock(func() { w.members[i] = m })
	running.Go(func() { m.Run(ctx) })
}

// kill restarts a member without its last attempt.
func (w *simCluster) kill(i int) { w.members[i].stop(); w.start(i) }

func (w *simCluster) elect(i int) {
	w.withLock(func() {
		close(w.changed)
		w.leader = i
		w.changed = make(chan struct{})
		last := w.last()
		w.log = append(w.log, segment.Entry{Index: last.Index + 1, Term: last.Term + 1, Time: time.Now(), Revision: last.Revision})
	})
}

func (w *simCluster) last() segment.Entry { return w.log[len(w.log)-1] }

// advance lets time pass. Each second has a quiet entry and some changes. The log is truncated, and a
// snapshot is stored if the leader needs one.
func (w *simCluster) advance(d time.Duration, changes int) {
	for range d / time.Second {
		time.Sleep(time.Second)

		leader := w.members[w.leader]
		keep := uint64(1 << 62)
		for _, m := range w.members {
			keep = min(keep, m.Retain())
		}
		needed, _ := leader.MinIndex()

		w.withLock(func() {
			for i := range changes + 1 {
				e := w.last()
				e.Index++
				e.Time = time.Now()
				e.Data = nil
				if i > 0 {
					e.Revision++
					e.Data = fmt.Append(nil, "change ", e.Revision)
				}
				w.log = append(w.log, e)
			}

			last := w.last()
			// Truncate the log up to the first entry that a member retains, but keep at most w.retain entries before the last.
			w.first = max(w.first, min(last.Index, max(keep, last.Index-min(last.Index, w.retain))))
			if needed > w.base && !w.down && !w.full && !w.hasKeeper {
				w.snapshot()
			}
		})
	}
}

// snapshot stores a snapshot of the current state.
func (w *simCluster) snapshot() {
	last := w.last()
	w.base = last.Index
	w.snapshots++
	name := backup.Name{Cluster: 1, Incarnation: w.branch, Index: last.Index, Revision: last.Revision, Time: time.Now()}.String()
	if w.bucket != nil {
		w.bucket.set(name, []byte("db"))
	} else {
		w.objects[name] = []byte("db")
	}
}

// catalog returns what the store really has.
func (w *simCluster) catalog() segment.Catalog {
	c, _ := segment.List(w.t.Context(), (&simMember{cluster: w, direct: true}).store())
	return c
}

// restore replays the newest window from its first snapshot, and compares it with the log.
func (w *simCluster) restore() (segment.Window, error) {
	window, err := segment.Find(w.catalog().Windows(), segment.Target{})
	if err != nil {
		return window, err
	}
	return window, w.replay(segment.Reader{Store: (&simMember{cluster: w, direct: true}).store()}, window)
}

// replay compares a window with the log.
func (w *simCluster) replay(from segment.Reader, window segment.Window) error {
	at := w.log[window.First.Index]
	for e, err := range from.Entries(w.t.Context(), window, segment.Position{ID: at.ID(), Revision: at.Revision}) {
		if err != nil {
			return err
		}
		if at = w.log[at.Index+1]; e.ID() != at.ID() || !bytes.Equal(e.Data, at.Data) || (e.Revision != 0 && e.Revision != at.Revision) {
			return fmt.Errorf("read %+v, want %+v", e, at)
		}
	}
	if at.Revision != w.last().Revision {
		return fmt.Errorf("restored revision %d of %d", at.Revision, w.last().Revision)
	}
	return nil
}

func (w *simCluster) sizes() map[string]int64 {
	sizes := map[string]int64{}
	for name, data := range w.objects {
		sizes[name] = int64(len(data))
	}
	return sizes
}

// simMember is a Member, and its connection to the store.
type simMember struct {
	*Shipper
	cluster      *simCluster
	id           int
	stop         func()
	dead, direct bool // direct: no fault applies
}

func (m *simMember) store() segment.Store {
	if m.cluster.bucket != nil {
		return m.cluster.bucket
	}
	return m
}

func (m *simMember) Leads() (leads bool, changed <-chan struct{}) {
	m.cluster.withLock(func() { leads, changed = m.cluster.leader == m.id, m.cluster.changed })
	return leads, changed
}

func (m *simMember) Applied() (at segment.Position, id string) {
	m.cluster.withLock(func() {
		at = segment.Position{ID: m.cluster.last().ID(), Revision: m.cluster.last().Revision}
		id = m.cluster.branch
	})
	return at, id
}

func (m *simMember) Fork(_ context.Context, id string) (err error) {
	m.cluster.withLock(func() {
		if m.cluster.lowLevel {
			err = branch.ErrRolledBack
		} else if id == m.cluster.branch {
			m.cluster.branch = forked
			m.cluster.base = 0
		}
	})
	return err
}

func (*simMember) Sync(context.Context) error { return nil }
func (*simMember) Quiet(e segment.Entry) bool { return e.Data == nil }

func (m *simMember) Base() (index uint64) {
	m.cluster.withLock(func() { index = m.cluster.base })
	return index
}

func (m *simMember) Save(_ context.Context, path string) (int64, error) {
	at, _ := m.Applied()
	return at.Revision, os.WriteFile(path, fmt.Append(nil, at.Index), 0o600)
}

func (m *simMember) Replay(ctx context.Context, path string, from segment.Reader, segments segment.Run) error {
	var at segment.Position
	saved, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscan(string(saved), &at.Index)
	}

	changes := 0
	for e, readErr := range from.Entries(ctx, segment.Window{Segments: segments}, at) {
		if err = errors.Join(err, readErr); len(e.Data) > 0 {
			changes++
		}
	}

	m.cluster.withLock(func() {
		if m.cluster.replayed = append(m.cluster.replayed, changes); m.cluster.diverge {
			err = backup.ErrDiffers
		}
	})
	return err
}

func (m *simMember) Entry(index uint64) (e segment.Entry, err error) {
	m.cluster.withLock(func() {
		if err = ErrTruncated; index >= m.cluster.first && index <= m.cluster.last().Index {
			e = m.cluster.log[index]
			err = nil
		}
	})
	return e, err
}

func (m *simMember) Exchange(ctx context.Context, p Progress) (all []Progress) {
	var peers []*simMember
	hangs := false
	m.cluster.withLock(func() {
		for _, peer := range m.cluster.members {
			if peer != nil && peer != m && !peer.dead && !m.dead && !m.cluster.partitioned {
				peers = append(peers, peer)
			}
			hangs = hangs || (m.cluster.hang && peer != nil && peer.dead)
		}
	})

	for _, peer := range peers {
		all = append(all, peer.MergeProgress(p))
	}
	if hangs {
		wait.For(ctx, 5*time.Second)
	}
	return all
}

// request calls f unless the store is down.
func (m *simMember) request(f func(*simCluster) error) error {
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	if !m.direct && (m.cluster.down || m.dead) {
		return errDown
	}
	return f(m.cluster)
}

func (m *simMember) ListFrom(_ context.Context, prefix, after string, each func(string, int64) bool) error {
	return m.request(func(w *simCluster) error {
		sizes := w.stale
		if sizes == nil || m.direct {
			sizes = w.sizes()
		}
		for _, name := range slices.Sorted(maps.Keys(sizes)) {
			if strings.HasPrefix(name, prefix) && name > after && !each(name, sizes[name]) {
				break
			}
		}
		return nil
	})
}

func (m *simMember) PutObject(ctx context.Context, name string, from io.ReadSeeker, _ int64) error {
	data, err := io.ReadAll(from)
	var f faults
	if err := errors.Join(err, m.request(func(w *simCluster) error { f = w.faults; return nil })); err != nil {
		return err
	}
	if f.full {
		return errFull
	}

	store := func() { m.cluster.withLock(func() { m.cluster.objects[name] = data; m.cluster.puts++ }) }
	if f.delay > 0 && !wait.For(ctx, f.delay) {
		time.AfterFunc(f.delay, store)
		return ctx.Err()
	}
	if store(); f.dropResponses {
		return errDown
	}
	return nil
}

func (m *simMember) OpenObject(_ context.Context, name string) (r io.ReadCloser, err error) {
	err = m.request(func(w *simCluster) error {
		data, ok := w.objects[name]
		if r = io.NopCloser(bytes.NewReader(data)); !ok {
			return fs.ErrNotExist
		}
		return nil
	})
	return r, err
}

func (m *simMember) DeleteObject(_ context.Context, name string) error {
	return m.request(func(w *simCluster) error { delete(w.objects, name); return nil })
}
