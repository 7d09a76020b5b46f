package mesh

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/logging"
)

// maxDrift is how far the clocks of two members may differ before they log a warning, as in etcd.
const maxDrift = time.Second

// checkClock warns, as etcd does, if the peer's clock is far from this member's. It ignores the part of the
// difference that the round-trip time may explain. One member cannot tell which of the two clocks is wrong;
// the warnings of the other members show it.
func (p *Peer) checkClock(trip, skew time.Duration) {
	p.drift.Set(skew.Seconds())
	if skew.Abs()-trip <= maxDrift {
		return
	}
	missed, ok := p.driftLog.Due("", 1, time.Now())
	if !ok {
		return
	}
	event := p.mesh.cfg.Log.Warn().Func(logging.Member("remote-peer-id", p.id)).Str("clock-drift", skew.Round(time.Millisecond).String()).Str("rtt", trip.String())
	if missed > 0 {
		event = event.Int("repeated", missed)
	}
	event.Msg("high clock drift: the peer's clock differs from this member's; synchronize the clocks of both hosts (NTP)")
}
