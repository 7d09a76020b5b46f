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
	roundTrips                    *prometheus.HistogramVec
	drifts                        *prometheus.GaugeVec
	activePeers, knownPeers       *prometheus.GaugeVec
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
		roundTrips: prom.Register(reg, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "etcd", Subsystem: "network", Name: "peer_round_trip_time_seconds",
			Help: "Round-trip time between peers.",
			// 0.1 ms to 3.3 s.
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}, []string{"To"})),
		drifts: prom.Register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "conclave_peer_clock_drift_seconds", Help: "Offset of a peer's clock from this member's in seconds; positive if the peer is ahead.",
		}, []string{"To"})),
		activePeers: prom.Register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts(networkOpts("active_peers",
			"The current number of active peer connections.")), []string{"Local", "Remote"})),
		knownPeers: prom.Register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts(networkOpts("known_peers",
			"The current number of known peers.")), []string{"Local", "Remote"})),
		disconnects: prom.Register(reg, prometheus.NewCounterVec(networkOpts("disconnected_peers_total",
			"The total number of disconnected peers."), []string{"Local", "Remote"})),
	}

	m.knownPeers.WithLabelValues(m.self, m.self).Set(1)
	return m
}

func networkOpts(name, help string) prometheus.CounterOpts {
	return prometheus.CounterOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help}
}

// addPeer starts the series of a peer.
func (m *metrics) addPeer(p *Peer) {
	p.sent = m.sent.WithLabelValues(p.idString)
	p.received = m.received.WithLabelValues(p.idString)
	p.sendFailures = m.sendFailures.WithLabelValues(p.idString)
	p.receiveFailures = m.receiveFailures.WithLabelValues(p.idString)
	p.roundTrips = m.roundTrips.WithLabelValues(p.idString)
	p.drift = m.drifts.WithLabelValues(p.idString)
	m.knownPeers.WithLabelValues(m.self, p.idString).Set(1)
	m.activePeers.WithLabelValues(m.self, p.idString).Set(0)
	m.disconnects.WithLabelValues(m.self, p.idString)
}

// removePeer ends the series of a former peer.
func (m *metrics) removePeer(p *Peer) {
	for _, vec := range []*prometheus.MetricVec{
		m.sent.MetricVec, m.received.MetricVec, m.sendFailures.MetricVec, m.receiveFailures.MetricVec, m.roundTrips.MetricVec, m.drifts.MetricVec,
	} {
		vec.DeleteLabelValues(p.idString)
	}
	for _, vec := range []*prometheus.MetricVec{m.knownPeers.MetricVec, m.activePeers.MetricVec, m.disconnects.MetricVec} {
		vec.DeleteLabelValues(m.self, p.idString)
	}
}

// setActive notes whether a peer is connected. p.mu is held, so that the last change
// stays, and nothing comes after removePeer.
func (m *metrics) setActive(p *Peer, up bool) {
	if p.removed {
		return
	}
	if up {
		m.activePeers.WithLabelValues(m.self, p.idString).Set(1)
		return
	}
	m.activePeers.WithLabelValues(m.self, p.idString).Set(0)
	m.disconnects.WithLabelValues(m.self, p.idString).Inc()
}
