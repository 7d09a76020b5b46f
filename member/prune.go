package member

import (
	"cmp"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// defaultCompactionBatch is etcd's.
const defaultCompactionBatch = 1000

// minPrunePause is the least pause after a step that removed nothing.
const minPrunePause = 10 * time.Millisecond

// prunesSeparately reports whether pruneHistory removes compacted history, at the pace of
// Config.CompactionSleep. Otherwise the committer does, at its prunePace.
func (m *Member) prunesSeparately() bool { return m.cfg.CompactionSleep > 0 }

// maxIdleSteps bounds the steps of one call of prune that only search for something to remove.
const maxIdleSteps = 256

// prune removes about the given number of compacted records, in steps. It returns how many it has removed,
// and whether there may be more.
func (m *Member) prune(records uint64) (removed uint64, more bool) {
	before := m.machine.Pruned()
	for idle := 0; removed < records && idle < maxIdleSteps && m.ctx.Err() == nil; {
		start := time.Now()
		if !m.machine.Prune() {
			return removed, false
		}
		m.compactions.indexPause.Observe(milliseconds(time.Since(start)))
		if total := m.machine.Pruned() - before; total > removed {
			removed = total
		} else {
			idle++
		}
	}
	return removed, true
}

// pruneHistory removes Config.CompactionBatch revisions, then pauses, and so on.
func (m *Member) pruneHistory() {
	if !m.prunesSeparately() {
		return
	}

	for {
		_, more := m.prune(uint64(cmp.Or(m.cfg.CompactionBatch, defaultCompactionBatch)))
		m.committer.kick()

		due := m.compactions.due
		var pause <-chan time.Time
		switch {
		case more:
			due = nil
			pause = time.After(m.cfg.CompactionSleep)
		case m.compactions.unfinished(): // a response still needs the history, or a commit is missing
			due = nil
			pause = time.After(max(m.cfg.CompactionSleep, minPrunePause))
		}

		select {
		case <-pause:
		case <-due:
		case <-m.ctx.Done():
			return
		}
	}
}

// hashCompactions computes the hash of each compaction before its history is removed.
func (m *Member) hashCompactions() {
	for {
		select {
		case <-m.compactions.hash:
		case <-m.ctx.Done():
			return
		}
		if err := m.machine.HashCompaction(wait.HalfSpeed(m.ctx)); err != nil && m.ctx.Err() == nil {
			m.cfg.Log.Warn().Err(err).Msg("failed to hash the history at the latest compaction")
		}
		wait.Signal(m.compactions.due)
		m.committer.kick() // it removes the history, unless pruneHistory does
	}
}

// compactions has the metrics of removing history, under etcd's names, and wakes the goroutines
// that do it.
type compactions struct {
	machine *fsm.Machine
	log     zerolog.Logger

	hash chan struct{} // there may be a compaction to hash
	due  chan struct{} // there may be history to remove

	// indexPause is how long applying waited for a step. diskPause is the time of a commit that
	// removed history. total is the time from a compaction to the commit that completed it.
	indexPause, diskPause, total prometheus.Histogram
	last                         prometheus.Gauge

	mu            sync.Mutex
	startedAt     time.Time // when the oldest unfinished compaction began; zero: there is none
	pruned        uint64    // revisions removed until the last counted commit
	prunedAtStart uint64    // revisions removed until begun
}

func newCompactions(m *Member) *compactions {
	c := &compactions{
		machine: m.machine, log: m.cfg.Log, hash: make(chan struct{}, 1), due: make(chan struct{}, 1),
		indexPause: m.histogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Bucketed histogram of index compaction pause duration.", 0.5, 14),
		diskPause:  m.histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "Bucketed histogram of db compaction pause duration.", 1, 13),
		total:      m.histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Bucketed histogram of db compaction total duration.", 100, 14),
		last: prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_debugging_mvcc_db_compaction_last",
			Help: "The unix time of the last db compaction. Resets to 0 on start."}),
	}
	m.cfg.Registry.MustRegister(c.last,
		counter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted.",
			func() float64 { return float64(c.machine.Pruned()) }))
	c.compacted() // the last stop may have interrupted the removal of history
	return c
}

// unfinished reports whether compacted history is still in the state file.
func (c *compactions) unfinished() bool {
	return c.machine.View().KV.CompactRev() > c.machine.CompactedOnDisk()
}

// compacted is called after a compaction, and after another state was installed.
func (c *compactions) compacted() {
	if c.unfinished() {
		c.mu.Lock()
		if c.startedAt.IsZero() {
			c.startedAt = time.Now()
			c.prunedAtStart = c.machine.Pruned()
		}
		c.mu.Unlock()
	}
	wait.Signal(c.hash)
}

// committed is called after each commit, with the time it took.
func (c *compactions) committed(took time.Duration) {
	pruned := c.machine.Pruned()
	rev := c.machine.View().KV.CompactRev()
	finished := c.machine.CompactedOnDisk() >= rev

	c.mu.Lock()
	defer c.mu.Unlock()
	if pruned != c.pruned {
		c.pruned = pruned
		c.diskPause.Observe(milliseconds(took))
	}
	if c.startedAt.IsZero() || !finished {
		return
	}

	elapsed := time.Since(c.startedAt)
	c.startedAt = time.Time{}
	c.total.Observe(milliseconds(elapsed))
	c.last.SetToCurrentTime()
	c.log.Info().Int64("compact-revision", rev).Str("took", elapsed.String()).
		Uint64("number-of-keys-compacted", pruned-c.prunedAtStart).Msg("finished scheduled compaction")
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
