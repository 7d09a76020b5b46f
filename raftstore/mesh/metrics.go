package mesh

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/prom"
)

// metrics has etcd's names, so that its dashboards fit.
type metrics struct {
	self                          string
	sent, received                *prometheus.CounterVec
	sendFailures, receiveFailures *prometheus.CounterVec
	trips                         *prometheus.HistogramVec
	drifts                        *prometheus.GaugeVec
	actives, knowns               *prometheus.GaugeVec
	disconnects                   *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, self uint64) *metrics {
	m := &metrics{
		self: fmt.Sprintf("%x", self),
		sent: prom.Register(reg, prometheus.NewCounterVec(networkOpts("peer_sent_bytes_total",
			"The total number of bytes sent to peers."), []string{"To"})),
		received: prom.Register(reg, prometheus.NewCounterVec(networkOpts("peer_received_bytes_total",
			"The total number of bytes received from peers."), []string{"From"})),
		sendFailures: prom.Register(reg, prometheus.NewCounterVec(networkOpts("peer_sent_failures_total",
			"The total number of send failures from peers."), []string{"To"})),
		receiveFailures: prom.Register(reg, prometheus.NewCounterVec(networkOpts("peer_received_failures_total",
			"The total number of receive failures from peers."), []string{"From"})),
		trips: prom.Register(reg, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "etcd", Subsystem: "network", Name: "peer_round_trip_time_seconds",
			Help: "Round-trip time between peers.",
			// 0.1 ms to 3.3 s.
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}, []string{"To"})),
		drifts: prom.Register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "conclave_peer_clock_drift_seconds", Help: "Offset of a peer's clock from this member's in seconds; positive if the peer is ahead.",
		}, []string{"To"})),
		actives: prom.Register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts(networkOpts("active_peers",
			"The current number of active peer connections.")), []string{"Local", "Remote"})),
		knowns: prom.Register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts(networkOpts("known_peers",
			"The current number of known peers.")), []string{"Local", "Remote"})),
		disconnects: prom.Register(reg, prometheus.NewCounterVec(networkOpts("disconnected_peers_total",
			"The total number of disconnected peers."), []string{"Local", "Remote"})),
	}

	m.knowns.WithLabelValues(m.self, m.self).Set(1)
	return m
}

func networkOpts(name, help string) prometheus.CounterOpts {
	return prometheus.CounterOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help}
}

// addPeer starts the series of a peer.
func (m *metrics) addPeer(p *Peer) {
	p.sent = m.sent.WithLabelValues(p.text)
	p.received = m.received.WithLabelValues(p.text)
	p.sendFailures = m.sendFailures.WithLabelValues(p.text)
	p.receiveFailures = m.receiveFailures.WithLabelValues(p.text)
	p.trips = m.trips.WithLabelValues(p.text)
	p.drift = m.drifts.WithLabelValues(p.text)
	m.knowns.WithLabelValues(m.self, p.text).Set(1)
	m.actives.WithLabelValues(m.self, p.text).Set(0)
	m.disconnects.WithLabelValues(m.self, p.text)
}

// removePeer ends the series of a former peer.
func (m *metrics) removePeer(p *Peer) {
	for _, vec := range []*prometheus.MetricVec{
		m.sent.MetricVec, m.received.MetricVec, m.sendFailures.MetricVec, m.receiveFailures.MetricVec, m.trips.MetricVec, m.drifts.MetricVec,
	} {
		vec.DeleteLabelValues(p.text)
	}
	for _, vec := range []*prometheus.MetricVec{m.knowns.MetricVec, m.actives.MetricVec, m.disconnects.MetricVec} {
		vec.DeleteLabelValues(m.self, p.text)
	}
}

// setActive notes whether a peer is connected. p.mu is held, so that the last change
// stays, and nothing comes after removePeer.
func (m *metrics) setActive(p *Peer, up bool) {
	if p.removed {
		return
	}
	if up {
		m.actives.WithLabelValues(m.self, p.text).Set(1)
		return
	}
	m.actives.WithLabelValues(m.self, p.text).Set(0)
	m.disconnects.WithLabelValues(m.self, p.text).Inc()
}
