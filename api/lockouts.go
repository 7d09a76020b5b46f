package api

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/api/trouble"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
)

// lockoutConditions maps the causes of failed handshakes to the warnings in the cluster's status.
var lockoutConditions = map[listener.Cause]problem.Code{
	listener.CauseExpired:           health.LockoutExpired.Code,
	listener.CauseRevoked:           health.LockoutRevoked.Code,
	listener.CauseRetiredCA:         health.LockoutRetiredCA.Code,
	listener.CauseUntrusted:         health.LockoutUntrusted.Code,
	listener.CauseNoCertificate:     health.LockoutNoCertificate.Code,
	listener.CauseServerCertificate: health.LockoutServerCertificate.Code,
}

// maxLockedOutNames bounds the series with names of clients, for each cause.
const maxLockedOutNames = 20

var lockedOutDesc = prometheus.NewDesc("conclave_client_certificate_rejected",
	"1 if a certificate that one of the member's CAs signed was rejected in the last 10 minutes. Reported for up to 20 names per cause.",
	[]string{"cause", "cn"}, nil)

// lockouts counts failed handshakes, and adds those of locked-out clients to the recent refusals.
type lockouts struct {
	total    *prometheus.CounterVec
	recorder *trouble.Recorder
}

func newLockouts(registry prometheus.Registerer, recent *trouble.Recorder) *lockouts {
	total := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "conclave_client_handshake_failures_total",
		Help: "Total number of client connections that failed in the handshake, by cause.",
	}, []string{"cause"})

	// rate() misses the first increase of a new series.
	total.WithLabelValues(string(listener.CauseAborted))
	total.WithLabelValues(string(listener.CauseOther))
	for cause := range lockoutConditions {
		total.WithLabelValues(string(cause))
	}

	l := &lockouts{total: total, recorder: recent}
	registry.MustRegister(total, l)
	return l
}

func (l *lockouts) add(r listener.Rejection) {
	l.total.WithLabelValues(string(r.Cause)).Inc()

	if code, warns := lockoutConditions[r.Cause]; warns {
		l.recorder.Add(code, r.Name, r.Address)
	}
}

func (l *lockouts) Describe(out chan<- *prometheus.Desc) { out <- lockedOutDesc }

func (l *lockouts) Collect(out chan<- prometheus.Metric) {
	for cause, code := range lockoutConditions {
		names := l.recorder.Users(code)
		for _, name := range names[:min(len(names), maxLockedOutNames)] {
			out <- prometheus.MustNewConstMetric(lockedOutDesc, prometheus.GaugeValue, 1, string(cause), name)
		}
	}
}
