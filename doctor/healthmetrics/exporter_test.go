package healthmetrics

import (
	"context"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// scrape returns the samples that are not 0, by their name and the values of their labels.
func scrape(t *testing.T, e *Exporter) map[string]float64 {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(e)
	families, err := registry.Gather()
	testkit.Must(t, err)

	samples := map[string]float64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			name := []string{strings.TrimPrefix(family.GetName(), "conclave_cluster_")}
			for _, label := range m.GetLabel() {
				name = append(name, label.GetValue())
			}
			if value := m.GetGauge().GetValue(); value != 0 {
				samples[strings.Join(name, " ")] = value
			}
		}
	}
	return samples
}

func wantSamples(t *testing.T, e *Exporter, want map[string]float64) {
	t.Helper()
	if got := scrape(t, e); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

var unknown = map[string]float64{"health unknown": 1, "conditions no-report unknown": 1}

func TestExporter_labelsAreDeclared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := health.MemberUnreachable.Text("m2 is down")
		fromLaterVersion := health.Condition{Code: "<text>", Severity: "<text>"}
		e := New(func(context.Context) *conclavepb.ClusterStatus {
			return &conclavepb.ClusterStatus{
				Health: "degraded", FailuresTolerated: new(int32(1)),
				Members: []*conclavepb.MemberStatus{
					{Id: "a1", State: "healthy"}, {Id: "b2", State: "unreachable"}, {Id: "c3", State: "starting"},
					{Id: "d4", State: "unreachable", Role: "learner"},
				},
				Reasons: []*conclavepb.StatusReason{down.Reason(""), down.Reason(""), fromLaterVersion.Reason("")},
				Details: []*conclavepb.StatusDetail{{}, {Condition: down.Proto()}, {Condition: health.InodesLow.Text("few").Proto()}},
			}
		})
		wantSamples(t, e, unknown)

		go e.Run(t.Context())
		synctest.Wait()
		wantSamples(t, e, map[string]float64{
			"health degraded": 1, "failures_tolerated": 1, "member_unreachable b2": 1, "member_unreachable d4": 1,
			"voter_down b2": 1, "voter_down c3": 1,
			"conditions member-unreachable degraded": 2, "conditions inodes-low warning": 1, "conditions other unknown": 1,
		})
	})
}

func TestExporter_evaluatesRarelyAndOnlyWhileScraped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var evaluations atomic.Int64
		e := New(func(context.Context) *conclavepb.ClusterStatus {
			evaluations.Add(1)
			return &conclavepb.ClusterStatus{Health: "healthy"}
		})
		go e.Run(t.Context())
		during := func(d time.Duration, each func()) int64 {
			before := evaluations.Load()
			for range d / time.Second {
				each()
				time.Sleep(time.Second)
			}
			return evaluations.Load() - before
		}

		if n := during(time.Hour, func() {}); n != 0 {
			t.Errorf("%d evaluations without a scrape", n)
		}
		if n := during(50*time.Second, func() { scrape(t, e) }); n != 4 {
			t.Errorf("%d evaluations in 50 seconds, want 4", n)
		}

		time.Sleep(2 * time.Minute) // a long scrape interval
		wantSamples(t, e, map[string]float64{"health healthy": 1})
		time.Sleep(scrapedFor + interval)
		if n := during(time.Hour, func() {}); n != 0 {
			t.Errorf("%d evaluations after the last scrape", n)
		}
	})
}

func TestExporter_hangingEvaluationIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		e := New(func(ctx context.Context) *conclavepb.ClusterStatus {
			if hangs.Swap(true) {
				<-ctx.Done()
			}
			return &conclavepb.ClusterStatus{Health: "healthy"}
		})
		scrape(t, e)
		go e.Run(t.Context())

		time.Sleep(2 * interval)
		wantSamples(t, e, map[string]float64{"health healthy": 1})
		time.Sleep(interval)
		wantSamples(t, e, unknown)
	})
}
