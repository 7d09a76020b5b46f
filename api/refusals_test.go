package api

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/refusal"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/member/shares"
)

// failingPuts fails each put with the error that its key names.
type failingPuts struct {
	Backend
	errs map[refusal.Resource]error
}

func (b failingPuts) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return nil, b.errs[refusal.Resource(r.GetKey())]
}

func TestRefusals_reachMetricLogAndUsage(t *testing.T) {
	errs := map[refusal.Resource]error{
		refusal.Queue:          fmt.Errorf("propose: %w", member.ErrTooManyRequests),
		refusal.Memory:         refusal.For(refusal.Memory, member.ErrTooManyRequests),
		refusal.PasswordChecks: member.ErrLoginsBusy,
		"none":                 io.ErrUnexpectedEOF,
	}
	f := start(t, "https", func(o *Options) { o.Backend = failingPuts{o.Backend, errs} })
	client := f.etcd(t, f.urls[0])

	for resource := range errs {
		if _, err := client.Put(t.Context(), string(resource), ""); err == nil {
			t.Fatal("the put succeeded")
		}

		var total dto.Metric
		must(t, f.meter.refusals.total.WithLabelValues(string(resource)).Write(&total))
		counted := total.GetCounter().GetValue() == 1
		logged := f.log.Has("refused a client", "alice", "127.0.0.1:", string(resource))
		if want := resource != "none"; counted != want || logged != want {
			t.Errorf("%s: counted %t, logged %t", resource, counted, logged)
		}
	}

	callers, _ := f.meter.usage.Top()
	if c := callers[0]; c.Of.Name != "alice" || c.Refused != 3 || c.Writes != 1 {
		t.Errorf("usage: %+v", callers)
	}
}

func TestRefusals_logIsBoundedAndNamesEachClient(t *testing.T) {
	var log strings.Builder
	r := newRefusals(Options{Registry: prometheus.NewRegistry(), Log: zerolog.New(&log)})
	now := time.Now()
	for period := 1; period <= 2; period++ {
		// Each client is refused 30 times in a row, but may be logged only once in a period.
		for i := range 1000 {
			r.add(t.Context(), now, refusedCaller{shares.Caller{Name: "u" + strconv.Itoa(i/30)}, refusal.Memory})
		}
		if strings.Count(log.String(), "\n") != period*refusalLines || strings.Count(log.String(), "u0") != period {
			t.Fatalf("after period %d:\n%s", period, &log)
		}
		now = now.Add(refusalPeriod)
	}
}
