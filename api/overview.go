package api

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// overviewService returns the state of all members. Only show knows how to reach them.
type overviewService struct {
	conclavepb.UnimplementedOverviewServer
	show     func(context.Context) *conclavepb.OverviewResponse
	history  func(context.Context) *conclavepb.History // may be nil
	authView func() *auth.View
}

// Show queries every member.
func (s *overviewService) Show(ctx context.Context, r *conclavepb.OverviewRequest) (*conclavepb.OverviewResponse, error) {
	history := make(chan *conclavepb.History, 1)
	if r.GetHistory() && s.history != nil {
		go func() { history <- s.history(ctx) }() // both wait for members that do not respond
	} else {
		history <- nil
	}

	resp := proto.CloneOf(s.show(ctx)) // other callers share it
	resp.History = <-history

	for _, m := range resp.GetMembers() {
		conclavepb.HideClients(m.GetRaft().GetClientTrouble())
	}
	if !s.maySeeClients(ctx) {
		conclavepb.HideClients(resp.GetStatus().GetClientTrouble())
	}
	return resp, nil
}

// maySeeClients reports whether the caller may list the watches, which also name users and addresses. Unlike
// the backend's check, it does not wait for a quorum before it denies that.
func (s *overviewService) maySeeClients(ctx context.Context) bool {
	return auth.Authorize(s.authView(), auth.FromContext(ctx), conclavepb.Debug_Watches_FullMethodName, nil, nil) == nil
}

// Writes returns the number of clients' writes that this member has served since its start,
// and the total time that they took.
func (s *Server) Writes() (count uint64, took time.Duration) {
	return s.requestTotals("Put", "DeleteRange", "Txn")
}

// Reads returns the number of clients' reads that this member has served since its start, and the
// total time that they took.
func (s *Server) Reads() (count uint64, took time.Duration) {
	return s.requestTotals("Range", readonlyTxn)
}

// requestTotals sums up the request histogram for some types, so requests need no further counter.
func (s *Server) requestTotals(types ...string) (count uint64, took time.Duration) {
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
		if labels["success"] == "true" && slices.Contains(types, labels["type"]) {
			count += m.GetHistogram().GetSampleCount()
			took += time.Duration(m.GetHistogram().GetSampleSum() * float64(time.Second))
		}
	}
	return count, took
}
