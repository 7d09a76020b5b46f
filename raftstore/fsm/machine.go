package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
)

// ErrInUse: another process has the state file open.
var ErrInUse = boltfile.ErrInUse

// Options are the options of a Machine.
type Options struct {
	// Path is that of the state file. Its directory must exist.
	Path string
	// Quota is the size that the file should stay below, in bytes. The file gets twice as
	// much address space, so that bbolt need not map it again when it grows.
	Quota int64
	// PruneStep is how many revisions one step of removing compacted history takes at most.
	// Zero means kv.DefaultPruneStep, which is also the upper bound. With PruneApart only
	// Prune removes history; otherwise each batch of writes does a step too.
	PruneStep  int
	PruneApart bool
	// HashCompactions makes Prune wait for HashCompaction after each compaction.
	HashCompactions bool
	// CompressValues makes Commit and Defrag compress values.
	// Without it, Defrag makes them plain again. Compressed values can always be read.
	CompressValues bool
	// Checksums makes a file without any entries a checksummed one. All of its content then comes from
	// the log, and needs no comparison.
	Checksums bool
	// Level is the highest feature level that the Machine accepts. Zero means NewestLevel.
	// Tests set a higher one.
	Level uint32
	// Scale returns the size of a queue or cache in bytes, given its size with ample memory. Nil leaves the
	// sizes unchanged.
	Scale func(ample int64) int64
	// Halted is called once when the Machine halts; see Machine.Halt. It must not block. May be nil.
	Halted func(error)
	// Losses are applied with the entries that they name.
	Losses []Loss
	Log    zerolog.Logger
}

// Machine is the replicated state of one member.
type Machine struct {
	quota     int64
	kvOptions kv.Options
	maxLevel  uint32 // Options.Level
	compress  bool   // Options.CompressValues
	sink      Sink
	log       zerolog.Logger
	file      atomic.Pointer[stateFile] // replaced by an install, with applying held
	view      atomic.Pointer[View]
	hub       *kv.Hub
	pruned    atomic.Uint64
	stats     Stats
	marks     marks
	damaged   *damageSet
	halted    atomic.Pointer[error] // see Halt
	onHalt    func(error)           // Options.Halted
	losses    []Loss

	// The constants of the same names, after Options.Scale.
	maxBacklog, dueBytes, maxTxBytes, maxPendingRemovals int64
	backlogLog                                           zerolog.Logger // logs a sample of the waits at maxBacklog

	// installMu guards preparing, which counts the received files that may replace the one
	// in use. Defrag.Finish holds it too.
	installMu sync.Mutex
	preparing int
	defrag    defragLimits
	afterStep func(what string) // called after each step of a Defrag; nil, except in tests

	// applying is held from the first entry after a Publish until the next Publish, by
	// Prune, and by an install.
	applying  sync.Mutex
	applyHeld bool // by the goroutine that applies

	// Guarded by applying.
	loaded
	batch         *kv.Batch // begun with the first key change since Publish
	openedTerm    uint64    // term opened since Publish, 0 if none
	deliveries    []delivery
	results       []Result // of all deliveries; reused
	tasks         [kv.PrefetchGroup]task
	changed       changeSet
	stateReplaced bool // since the last Publish, the state was replaced or an incomplete copy
	watchesPaused bool // at the last Publish, the state was an incomplete copy; watches wait
}

type delivery struct {
	batch, term uint64
	skipped     bool // the entry got into the log in another term than its own
	first, end  int  // of its results in Machine.results
}

// maxRetainedResults bounds the buffer for results that is kept for the next publication.
const maxRetainedResults = 16 << 10

// deliver passes the results on to the sink and removes them.
func (m *Machine) deliver() {
	for _, d := range m.deliveries {
		switch {
		case d.skipped:
			m.sink.Deliver(d.batch, d.term, nil)
		case d.first == d.end: // must not be nil, which means skipped
			m.sink.Deliver(d.batch, d.term, []Result{})
		default:
			m.sink.Deliver(d.batch, d.term, m.results[d.first:d.end])
		}
	}

	m.deliveries = m.deliveries[:0]
	clear(m.results)
	if m.results = m.results[:0]; cap(m.results) > maxRetainedResults {
		m.results = nil
	}
}

// noSink is the sink until SetSink. No request waits while the log is replayed.
type noSink struct{}

func (noSink) Wants(uint64) bool               { return false }
func (noSink) Deliver(_, _ uint64, _ []Result) {}
func (noSink) LeasesChanged([]kv.LeaseChange)  {}
func (noSink) Opened(uint64)                   {}
func (noSink) Published(*View)                 {}
func (noSink) Installed(*View)                 {}

// Open opens or creates the state file, and loads the state from it.
func Open(o Options) (*Machine, error) {
	keys := kv.Options{PruneStep: min(o.PruneStep, kv.DefaultPruneStep), PruneApart: o.PruneApart, HashCompactions: o.HashCompactions, Counts: &kv.Counts{}}
	keys.InlineBudget = o.scaled(inlineBytes)
	found := newDamageSet()
	keys.OnDamage = new(found.add)

	newest := cmp.Or(o.Level, NewestLevel)
	f, l, err := openFile(o.Path, os.O_CREATE, o.Quota, keys, newest)
	emptyLegacy := err == nil && !f.checksummed.Load() && l.at == (position{})
	if o.Checksums && emptyLegacy {
		if err = f.recreateChecksummed(o.Quota); err == nil {
			f, l, err = openFile(o.Path, 0, o.Quota, keys, newest)
		}
	}
	if err != nil {
		return nil, err
	}

	if err := durable.Remove(o.Path + defragSuffix); err != nil {
		return nil, errors.Join(fmt.Errorf("remove files left by an interrupted defragmentation: %w", err), f.close())
	}

	m := &Machine{quota: o.Quota, kvOptions: keys, maxLevel: newest, compress: o.CompressValues, defrag: defaultDefrag, sink: noSink{}, log: o.Log, loaded: l}
	f.compress = m.compress
	m.onHalt = o.Halted
	m.losses = o.Losses
	m.boundMemory(&o)
	m.backlogLog = o.Log.Sample(&zerolog.BasicSampler{N: 100})

	m.file.Store(f)
	m.damaged = found
	found.machine.Store(m)
	m.hub = kv.NewHub(m.publishView().KV)
	m.watchesPaused = m.following.Copying()
	return m, nil
}

// SetSink sets the Sink. No entry may be applied during the call.
func (m *Machine) SetSink(s Sink) { m.sink = s }

// reportStep tells a test which step has been done on the files.
func (m *Machine) reportStep(step string) {
	if m.afterStep != nil {
		m.afterStep(step)
	}
}

// View returns the newest published state. Safe for concurrent use.
func (m *Machine) View() *View { return m.view.Load() }

// Hub returns the hub of the watches on keys. It stays the same when a state is installed. The
// caller has to call Hub.Route.
func (m *Machine) Hub() *kv.Hub { return m.hub }

// Applied returns the index of the newest published entry. Safe for concurrent use.
func (m *Machine) Applied() uint64 { return m.view.Load().Applied }

// Synced returns the position of the state file in the log. Safe for concurrent use.
func (m *Machine) Synced() interface {
	Position() (index, term uint64)
	Membership() (index uint64, conf *conclavepb.Configuration)
} {
	return *m.file.Load().synced.Load()
}

// beginApply starts or continues a batch of entries. Only here may applying wait for the disk: when
// so many changes wait for the state file that memory could run out. Proposers of a leader delay
// requests long before that, so this happens on followers, which then fall behind.
func (m *Machine) beginApply() {
	if m.applyHeld {
		return
	}
	if drained := m.file.Load().queue.full(m.maxBacklog); drained != nil {
		m.backlogLog.Warn().Int64("bytes", m.Backlog()).Msg("the disk cannot keep up with database writes; pausing apply")
		<-drained
	}
	m.applying.Lock()
	m.applyHeld = true
}

// Prune does one bounded step of removing compacted history. Writes do such steps too, unless
// Options.PruneApart is set. Prune reports whether there was anything to do. Safe for concurrent
// use.
func (m *Machine) Prune() bool {
	m.applying.Lock()
	defer m.applying.Unlock()
	f := m.file.Load()
	if m.Halted() != nil || !f.keys.Pruning() {
		return false
	}

	_, keys := f.keys.Prune()
	m.pruned.Add(uint64(keys.Pruned()))
	m.notifyWatches(m.publishView(), keys)
	if !keys.Empty() {
		f.queue.push(&changeSet{at: m.at, keys: keys})
	}
	return true
}

// Counts returns the numbers of operations on keys since the start. Safe for concurrent use.
func (m *Machine) Counts() *kv.Counts { return m.kvOptions.Counts }

// OpenReads returns the number of open read transactions of the state file. Safe for concurrent
// use.
func (m *Machine) OpenReads() int { return m.file.Load().db.Load().Stats().OpenTxN }

// Pruned returns how many revisions compactions have removed here since the start. Safe for
// concurrent use.
func (m *Machine) Pruned() uint64 { return m.pruned.Load() }

// CompactedOnDisk returns the revision of the newest compaction that the state file has
// completed. Safe for concurrent use.
func (m *Machine) CompactedOnDisk() int64 { return m.file.Load().keys.CompactedOnDisk() }

// Publish makes everything applied since the last call visible to readers at once. It also
// queues the changes for Commit, and calls the Sink.
func (m *Machine) Publish() {
	if !m.applyHeld {
		return
	}
	if m.Halted() != nil {
		m.abandonBatch()
		return
	}

	set := m.changed
	m.changed = changeSet{}
	if m.batch != nil {
		_, set.keys = m.batch.Freeze()
		m.pruned.Add(uint64(set.keys.Pruned()))
		m.batch = nil
	}
	_, set.auth = m.auth.Freeze()
	_, set.ledger = m.ledger.Freeze()
	_, set.discovery = m.discovery.Freeze()
	set.at = m.at

	view := m.publishView()
	if set.mark != nil {
		set.mark.view = view
	}
	m.notifyWatches(view, set.keys)
	m.file.Load().queue.push(&set)
	if set.keys != nil && len(set.keys.Leases()) > 0 {
		m.sink.LeasesChanged(set.keys.Leases())
	}

	m.deliver()
	if m.openedTerm != 0 {
		m.sink.Opened(m.openedTerm)
		m.openedTerm = 0
	}

	m.applyHeld = false
	m.applying.Unlock()
	m.sink.Published(view)
}

// notifyWatches passes the applied changes on to the watches. If the state was replaced or
// hidden since the last call, the watches read the changes from the history instead.
func (m *Machine) notifyWatches(view *View, keys *kv.Changes) {
	mustReset := m.stateReplaced || m.watchesPaused
	m.stateReplaced = false
	m.watchesPaused = m.following.Copying()
	switch {
	case m.watchesPaused:
	case mustReset:
		m.hub.Reset(view.KV)
	case keys != nil:
		m.hub.Publish(view.KV, keys)
	}
}

func (m *Machine) publishView() *View {
	view := &View{
		KV:             m.file.Load().keys.View(),
		Auth:           m.auth.View(),
		Ledger:         m.ledger.View(),
		Discovery:      m.discovery.View(),
		Members:        m.members,
		Alarms:         m.alarms,
		Downgrade:      m.downgrade,
		Anchors:        m.anchors,
		Following:      m.following,
		ClusterVersion: m.clusterVersion,
		Level:          m.level,
		Incarnation:    m.incarnation,
		Branch:         m.branch,
		Applied:        m.at.index,
		Term:           m.at.term,
		times:          m.times,
	}

	m.view.Store(view)
	return view
}

// Pending reports in queued whether any change waits for Commit, and in urgent whether there are so
// many that Commit should be called at once. Safe for concurrent use.
func (m *Machine) Pending() (queued, urgent bool) {
	records, bytes := m.file.Load().queue.size()
	return records > 0, records >= dueRecords || bytes >= m.dueBytes
}

// CommitDue calls Commit if Pending reports that it is urgent. It is for replaying a log, when the
// committer does not run.
func (m *Machine) CommitDue() error {
	if _, urgent := m.Pending(); urgent {
		return m.Commit()
	}
	return nil
}

// Backlog returns how many applied bytes are not in the state file yet. At 256 MiB, or less with
// Options.Scale, applying waits, and proposers should stop well before that. Safe for concurrent use.
func (m *Machine) Backlog() int64 { return m.file.Load().queue.backlog.Load() }

// Commit writes all queued changes to the state file, with their position in the log, in one
// synced transaction, or several if they are large. Entries may be applied and states installed meanwhile. After
// an error the file lacks some of these changes, each later call returns the same error, and the member must
// stop. Damage halts the Machine. No data is lost, because the log still has the entries.
func (m *Machine) Commit() error {
	if err := m.checkWritable(); err != nil {
		return err
	}
	return m.haltOnDamage(m.file.Load().commit(m.maxTxBytes))
}

// CommitTwice is Commit, followed by an empty transaction. A file whose newest meta page is damaged opens at
// the transaction before, which then has the same changes. Safe for concurrent use.
func (m *Machine) CommitTwice() error {
	m.AwaitBatch() // a view is published before its changes are queued
	if err := m.Commit(); err != nil {
		return err
	}
	m.applying.Lock()
	if m.Halted() == nil { // or m.at may be in a batch that was abandoned
		m.file.Load().queue.push(&changeSet{at: m.at})
	}
	m.applying.Unlock()
	return m.Commit()
}

// HashKV returns etcd's hash of the key-value history up to a revision, 0 for the newest. Safe for
// concurrent use.
func (m *Machine) HashKV(revision int64) (h kv.Hash, err error) {
	err = m.read(func(f *stateFile) error {
		h, err = f.keys.HashKV(revision)
		return err
	})
	return h, err
}

// HashCompaction computes the hash at the newest compaction, unless that is done. It calls throttle as
// HashKVThrottled does. Safe for concurrent use.
func (m *Machine) HashCompaction(throttle func() error) error {
	return m.read(func(f *stateFile) error { return f.keys.HashCompaction(throttle) })
}

// HashKVThrottled returns the hash of the history up to a revision, for comparing members. It calls
// throttle periodically, which may sleep, and stops if that returns an error.
func (m *Machine) HashKVThrottled(revision int64, throttle func() error) (h kv.Hash, err error) {
	err = m.read(func(f *stateFile) error {
		h, err = f.keys.HashKVThrottled(revision, throttle)
		return err
	})
	return h, err
}

// Path returns the path of the state file. Safe for concurrent use.
func (m *Machine) Path() string { return m.file.Load().path }

// Size returns the size of the state file in bytes, and how many of them are in use. The file
// may be longer on the disk, because it grows in steps. Safe for concurrent use.
func (m *Machine) Size() (total, inUse int64, err error) {
	err = m.read(func(f *stateFile) error {
		total, inUse, err = f.size()
		return m.noteDamage(f, err)
	})
	if err != nil {
		return 0, 0, fmt.Errorf("size of state file: %w", err)
	}
	return total, inUse, nil
}

// Close writes the queued changes, ends all open copies of the state file, and closes
// it. It does not write to a damaged file. No entry may be applied afterwards.
func (m *Machine) Close() error {
	f := m.file.Load()
	if m.checkWritable() != nil {
		return f.close()
	}
	return errors.Join(f.commit(m.maxTxBytes), f.close())
}
