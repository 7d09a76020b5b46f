package daemon

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/api/loadhistory"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// sampleLoad reads the counters that the history is made of.
func (rep *reporter) sampleLoad() (s loadhistory.Sample) {
	reads, took := rep.server.Reads()
	s.Reads = loadhistory.Requests{Count: float64(reads), Seconds: took.Seconds()}
	writes, took := rep.server.Writes()
	s.Writes = loadhistory.Requests{Count: float64(writes), Seconds: took.Seconds()}
	if status, err := rep.member.Status(rep.ctx); err == nil {
		s.Size = status.GetDbSize()
		s.InUse = status.GetDbSizeInUse()
	}
	return s
}

// clusterHistory merges the histories of the members that respond.
func (rep *reporter) clusterHistory(ctx context.Context) *conclavepb.History {
	entries := rep.running.Load().View().Members.All()
	steps := queryMembers(ctx, rep, entries, rep.history.Steps, fetchHistory)
	return loadhistory.Merge(time.Now(), slices.Concat(steps...))
}

// fetchHistory returns a member's history, nil if it does not respond.
func fetchHistory(ctx context.Context, client *host.Client, urls []string) []loadhistory.Step {
	for _, u := range urls {
		var steps []loadhistory.Step
		reply, err := client.Get(ctx, u, host.HistoryPath)
		if err == nil && reply.Code == http.StatusOK && json.Unmarshal(reply.Body, &steps) == nil {
			return steps
		}
	}
	return nil
}
