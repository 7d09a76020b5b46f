package repairlog

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/prom"
)

func (h *History) register() {
	for _, kind := range []Kind{Values, State, Log, Vote, File, Lost} {
		prom.Register(h.o.Registry, prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "conclave_repairs_total", Help: "Number of automatic repairs of damaged data in this data directory, by what was repaired.",
			ConstLabels: prometheus.Labels{"kind": string(kind)},
		}, func() float64 {
			h.mu.Lock()
			defer h.mu.Unlock()
			return float64(h.data.Totals[kind])
		}))
	}

	prom.Register(h.o.Registry, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "conclave_disk_failing", Help: "1 if repeated damage has stopped automatic repairs, 0 otherwise.",
	}, func() float64 {
		if h.Summary().DiskFailing {
			return 1
		}
		return 0
	}))

	prom.Register(h.o.Registry, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "conclave_scrub_last_completed_timestamp_seconds", Help: "When the last scrub of the database and the log completed, in seconds since 1970; 0 if none has.",
	}, func() float64 { return float64(max(h.Summary().Scrubbed.Unix(), 0)) }))
}
