package api

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// overviewService returns the state of all members. Only show knows how to reach them.
type overviewService struct {
	conclavepb.UnimplementedOverviewServer
	show    func(context.Context) *conclavepb.OverviewResponse
	history func(context.Context) *conclavepb.History // may be nil
}

// Show queries every member.
func (s *overviewService) Show(ctx context.Context, r *conclavepb.OverviewRequest) (*conclavepb.OverviewResponse, error) {
	if !r.GetHistory() || s.history == nil {
		return s.show(ctx), nil
	}
	history := make(chan *conclavepb.History, 1)
	go func() { history <- s.history(ctx) }() // both wait for members that do not respond
	resp := proto.CloneOf(s.show(ctx))        // other callers share it
	resp.History = <-history
	return resp, nil
}

// writes counts the clients' writes that this member has served.
type writes struct{ count, nanoseconds atomic.Int64 }

func (w *writes) done(took time.Duration) {
	w.count.Add(1)
	w.nanoseconds.Add(int64(took))
}

// isWrite reports whether requests of a method count as writes, unless they only read.
func isWrite(method string) bool {
	return method == pb.KV_Put_FullMethodName || method == pb.KV_DeleteRange_FullMethodName || method == pb.KV_Txn_FullMethodName
}

// Writes returns the number of clients' writes that this member has served since its start,
// and the total time that they took.
func (s *Server) Writes() (count uint64, took time.Duration) {
	w := &s.metrics.writes
	return uint64(w.count.Load()), time.Duration(w.nanoseconds.Load())
}

// Reads returns the number of clients' reads that this member has served since its start, and the
// total time that they took. It sums up the request histogram, so reads need no further counter.
func (s *Server) Reads() (count uint64, took time.Duration) {
	series := make(chan prometheus.Metric)
	go func() {
		s.metrics.requests.Collect(series)
		close(series)
	}()
	for metric := range series {
		var m dto.Metric
		if metric.Write(&m) != nil {
			continue
		}
		labels := map[string]string{}
		for _, l := range m.GetLabel() {
			labels[l.GetName()] = l.GetValue()
		}
		if kind := labels["type"]; labels["success"] == "true" && (kind == "Range" || kind == readonlyTxn) {
			count += m.GetHistogram().GetSampleCount()
			took += time.Duration(m.GetHistogram().GetSampleSum() * float64(time.Second))
		}
	}
	return count, took
}
