package api

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/conclave-kv/conclave/api/methods"
)

// readonlyTxn is etcd's name for a transaction that needs no log entry.
const readonlyTxn = "ReadonlyTxn"

// requestDurations are the durations of the requests of one method. As in etcd, a series begins
// with its first request.
type requestDurations struct {
	reads             bool // an error counts as a success for a write, but not for a read
	succeeded, failed func() prometheus.Observer
	readOnly          func() prometheus.Observer // for transactions that only read; nil for other methods
}

func newRequestDurations(vec *prometheus.HistogramVec, method string) *requestDurations {
	name := methods.Lookup(method).Metric
	if name == "" {
		return nil
	}
	series := func(name, success string) func() prometheus.Observer {
		return sync.OnceValue(func() prometheus.Observer { return vec.WithLabelValues(name, success) })
	}
	t := &requestDurations{reads: name == "Range", succeeded: series(name, "true"), failed: series(name, "false")}
	if t.reads {
		t.succeeded() // so a member without requests has the metric, too
	}
	if name == "Txn" {
		t.readOnly = series(readonlyTxn, "true")
	}
	return t
}

func (t *requestDurations) observe(req any, c codes.Code, took time.Duration) {
	switch {
	case t == nil:
	case (t.reads && c != codes.OK) || outcomeUnknown(c):
		t.failed().Observe(took.Seconds())
	case t.readOnly != nil && isReadOnlyTxn(req):
		t.readOnly().Observe(took.Seconds())
	default:
		t.succeeded().Observe(took.Seconds())
	}
}

// isReadOnlyTxn reports whether a request is a transaction that needs no log entry.
func isReadOnlyTxn(req any) bool {
	txn, ok := req.(*pb.TxnRequest)
	return ok && methods.OnlyRanges(txn)
}

// newRequestVec returns a histogram with etcd's buckets, from 1 ms to 8 s.
func newRequestVec() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "etcd_server_request_duration_seconds",
		Help: "Response latency distribution in seconds for each type.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)},
		[]string{"type", "success"})
}

// watchDurations are the durations of sending on watch streams, by kind of message.
type watchDurations struct {
	events, perEvent, control, progress prometheus.Histogram
}

func newWatchDurations() *watchDurations {
	h := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_debugging_server_watch_send_loop_" + name + "_duration_seconds",
			Help: help, Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)})
	}
	return &watchDurations{
		events:   h("watch_stream", "The total duration in seconds of running through the send loop watch stream response all events."),
		control:  h("control_stream", "The total duration in seconds of running through the send loop control stream response."),
		progress: h("progress", "The total duration in seconds of running through the progress loop control stream response."),
		perEvent: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
			Help: "The average duration in seconds of running through the send loop watch stream response, per event.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)}),
	}
}

func (w *watchDurations) observeSend(events int, took time.Duration) {
	w.events.Observe(took.Seconds())
	w.perEvent.Observe(took.Seconds() / float64(max(events, 1)))
}

// outcomeUnknown reports whether a code means that the request may not have been applied because of
// a timeout, a cancellation, an outage or an exhausted resource.
func outcomeUnknown(c codes.Code) bool {
	return c == codes.Unavailable || c == codes.DeadlineExceeded || c == codes.Canceled || c == codes.ResourceExhausted
}
