package raftstore

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
)

// raftMetrics is the bridge from the library's go-metrics to Prometheus. The library reports to one sink for
// the whole process, so Nodes in the same process, as in tests, share the statistics.
//
// Only the statistics in raftSeries are exposed, so that the number of series is bounded. They have
// no labels, because the mesh has the metrics of each peer. A series appears when raft reports
// it for the first time.
var raftMetrics = sync.OnceValue(func() *raftSink {
	sink := newRaftSink()
	// TimerGranularity makes raft report seconds. DefaultConfig would add host names and Go runtime metrics.
	_, err := metrics.NewGlobal(&metrics.Config{TimerGranularity: time.Second, FilterDefault: true}, sink)
	if err != nil {
		panic(err) // the library never returns one
	}
	return sink
})

// raftSeries lists the library's metrics that are exposed, by the library's own keys.
var raftSeries = map[string]metricFactory{
	"raft.commitTime":                    timer("raft_commit_seconds", "Time from the leader accepting an entry until it is committed, in seconds."),
	"raft.leader.dispatchLog":            timer("raft_leader_dispatch_seconds", "Time for the leader to store a batch of entries, in seconds."),
	"raft.leader.dispatchNumLogs":        gauge("raft_leader_dispatch_entries", "Number of entries in the last batch that the leader stored."),
	"raft.leader.lastContact":            millis("raft_leader_last_contact_seconds", "Time since followers last responded, measured when the leader checks its lease, in seconds."),
	"raft.replication.appendEntries.rpc": timer("raft_replication_append_seconds", "Round-trip time of sending entries to a follower, in seconds."),
	"raft.replication.heartbeat":         timer("raft_replication_heartbeat_seconds", "Round-trip time of heartbeats, in seconds."),
	"raft.rpc.appendEntries":             timer("raft_rpc_append_seconds", "Time for a follower to process a message from the leader, in seconds."),
	"raft.rpc.requestVote":               timer("raft_rpc_vote_seconds", "Time to process a vote request, in seconds."),
	"raft.candidate.electSelf":           timer("raft_candidate_elect_seconds", "Time for a candidate to vote for itself and send its vote requests, in seconds."),
	"raft.fsm.applyBatch":                timer("raft_fsm_apply_seconds", "Time to apply a batch of committed entries, in seconds."),
	"raft.fsm.enqueue":                   timer("raft_fsm_enqueue_seconds", "Time that committed entries waited to enter the apply queue, in seconds."),
	"raft.thread.main.saturation":        gauge("raft_main_saturation", "Fraction of time that raft's main loop was busy."),
	"raft.thread.fsm.saturation":         gauge("raft_fsm_saturation", "Fraction of time that the apply goroutine was busy."),
	"raft.state.follower":                counter("raft_state_follower_total", "Total number of times this member became a follower."),
	"raft.state.candidate":               counter("raft_state_candidate_total", "Total number of times this member became a candidate."),
	"raft.state.leader":                  counter("raft_state_leader_total", "Total number of times this member became the leader."),
	"raft.transition.heartbeat_timeout":  counter("raft_heartbeat_timeouts_total", "Total number of heartbeat timeouts after which this member started an election."),
	"raft.transition.leader_lease_timeout": counter("raft_leader_lease_timeouts_total",
		"Total number of times this member stepped down as leader because it lost contact with a quorum."),
	"raft.peers": gauge("raft_peers", "Number of members in the latest configuration, as last seen while this member was the leader."),
}

type metricFactory func() raftMetric

// raftMetric is a series that accepts raft's reports.
type raftMetric interface {
	prometheus.Collector
	report(float64)
}

type raftHistogram struct {
	prometheus.Histogram
	unit float64
}

func (h raftHistogram) report(v float64) { h.Observe(v * h.unit) }

type raftGauge struct{ prometheus.Gauge }

func (g raftGauge) report(v float64) { g.Set(v) }

type raftCounter struct{ prometheus.Counter }

func (c raftCounter) report(v float64) { c.Add(v) }

func histogram(name, help string, unit float64) metricFactory {
	return func() raftMetric {
		return raftHistogram{prometheus.NewHistogram(prometheus.HistogramOpts{
			// 0.1 ms to 6.6 s.
			Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.0001, 4, 9),
		}), unit}
	}
}

func timer(name, help string) metricFactory  { return histogram(name, help, 1) }
func millis(name, help string) metricFactory { return histogram(name, help, 0.001) }

func gauge(name, help string) metricFactory {
	return func() raftMetric {
		return raftGauge{prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})}
	}
}

func counter(name, help string) metricFactory {
	return func() raftMetric {
		return raftCounter{prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})}
	}
}

// raftSink receives the library's metrics. Raft's own goroutines call it, several times for each
// entry.
type raftSink struct {
	metrics.BlackholeSink                       // for the calls that the library does not make
	known                 map[string]*raftEntry // fixed
}

func newRaftSink() *raftSink {
	s := &raftSink{known: map[string]*raftEntry{}}
	for key, factory := range raftSeries {
		s.known[key] = &raftEntry{factory: factory}
	}
	return s
}

func (s *raftSink) SetGauge(key []string, v float32)    { s.report(key, v) }
func (s *raftSink) IncrCounter(key []string, v float32) { s.report(key, v) }
func (s *raftSink) AddSample(key []string, v float32)   { s.report(key, v) }

func (s *raftSink) SetGaugeWithLabels(key []string, v float32, _ []metrics.Label) {
	s.report(key, v)
}

func (s *raftSink) IncrCounterWithLabels(key []string, v float32, _ []metrics.Label) {
	s.report(key, v)
}

func (s *raftSink) AddSampleWithLabels(key []string, v float32, _ []metrics.Label) {
	s.report(key, v)
}

// report passes a value on to its series. It allocates memory only for a new series.
func (s *raftSink) report(key []string, v float32) {
	var buf [64]byte
	name := buf[:0]
	for i, part := range key {
		if i > 0 {
			name = append(name, '.')
		}
		name = append(name, part...)
	}
	if e := s.known[string(name)]; e != nil {
		e.report(v)
	}
}

// Describe describes no series, because they appear only when raft reports them.
func (s *raftSink) Describe(chan<- *prometheus.Desc) {}

// Collect sends all series that raft has reported.
func (s *raftSink) Collect(out chan<- prometheus.Metric) {
	for _, e := range s.known {
		if series := e.series.Load(); series != nil {
			(*series).Collect(out)
		}
	}
}

// raftEntry is a metric, with its series once raft has reported it.
type raftEntry struct {
	factory metricFactory
	once    sync.Once
	series  atomic.Pointer[raftMetric]
}

func (e *raftEntry) report(v float32) {
	series := e.series.Load()
	if series == nil {
		e.once.Do(func() {
			metric := e.factory()
			e.series.Store(&metric)
		})
		series = e.series.Load()
	}
	(*series).report(float64(v))
}
