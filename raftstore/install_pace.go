package raftstore

import (
	"sync"
	"time"
)

// An install competes with writes for disks, CPUs and the network. No fixed rate suits every host, so
// installPacer measures the spare capacity, as LEDBAT does (RFC 6817). It compares the latency of writes while
// an install is being sent with their latency during a short pause in each round. Both are measured in the
// same round, so a change in the load is not blamed on the install.
//
// The first round runs at full speed. If a round slows writes down, the next one gets the achieved rate
// divided by paceStep, so even a slow disk or network is saturated for only one round. Otherwise the rate is
// multiplied by paceStep.
const (
	// paceInitialRate is the rate of the first round, in bytes a second.
	paceInitialRate = 1 << 30
	// paceMinRate is the lowest rate. The leader's log cannot be truncated during an install, so the install
	// must finish even if writes suffer. At this rate, 30 GiB take an hour.
	paceMinRate = 8 << 20
	// A round sends for paceSend, and then pauses for pacePause.
	paceSend  = 850 * time.Millisecond
	pacePause = 150 * time.Millisecond
	// paceSettle is how long after the last byte writes count as undisturbed.
	paceSettle = 30 * time.Millisecond
	// paceMaxSlowdown is the slowdown of writes above which the rate is reduced: they keep two fifths of their rate.
	paceMaxSlowdown = 2.5
	// paceAcceptableLatency is a write latency that is always acceptable. On a fast, idle host any install adds half a
	// millisecond to writes, which would otherwise hold it at paceMinRate.
	paceAcceptableLatency = 5 * time.Millisecond
	paceStep              = 1.5
	// paceAcceptableTotal is a total time of a round's writes that is always acceptable.
	paceAcceptableTotal = 50 * time.Millisecond
	// paceDecay is the weight of earlier rounds in the latency of undisturbed writes. It makes up for the
	// pause being shorter than the rest of a round. The latest paceMinSamples writes count fully.
	paceDecay      = 0.85
	paceMinSamples = 10
	// paceIdleReset is the idle time after which the next install starts at paceInitialRate again.
	paceIdleReset = 10 * time.Second
	// paceSlack is how much unused time a sender may make up for later.
	paceSlack = 20 * time.Millisecond
)

// installPacer bounds the rate of all installs that a member sends, together.
type installPacer struct {
	mu         sync.Mutex
	rate       float64   // bytes a second
	roundStart time.Time // when the round began
	next       time.Time // when the next byte may leave
	sent       int       // bytes in this round
	lastSent   int       // bytes in the round before

	contended writeTimes // of writes while an install is sent at the present rate
	baseline  writeTimes // of writes while it pauses, and before it began
}

// writeTimes has the number of writes and the seconds that they took.
type writeTimes struct{ count, seconds float64 }

func (w *writeTimes) add(took time.Duration) {
	w.count++
	w.seconds += took.Seconds()
}

func (w writeTimes) mean() float64 { return w.seconds / max(w.count, 1) }

// decay reduces the weight of earlier writes.
func (w *writeTimes) decay() {
	if weight := max(w.count*paceDecay, min(w.count, paceMinSamples)); weight > 0 {
		w.count, w.seconds = weight, w.seconds*weight/w.count
	}
}

// reserve reserves time for n bytes, and returns how long to wait before sending them.
func (p *installPacer) reserve(n int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	switch elapsed := now.Sub(p.roundStart); {
	case elapsed >= paceIdleReset:
		p.rate = paceInitialRate
		p.roundStart = now
		p.sent = 0
		p.lastSent = 0
		p.contended = writeTimes{}
	case elapsed >= paceSend+pacePause:
		p.adapt()
		p.roundStart, p.sent, p.lastSent = now, 0, p.sent
	}

	if earliest := now.Add(-paceSlack); p.next.Before(earliest) {
		p.next = earliest
	}
	// Send nothing during the pause at the end of the round.
	if pauseStart := p.roundStart.Add(paceSend); !p.next.Before(pauseStart) {
		p.next = pauseStart.Add(max(p.next.Sub(pauseStart), pacePause))
	}

	wait := max(p.next.Sub(now), 0)
	p.next = p.next.Add(time.Duration(float64(n) / p.rate * float64(time.Second)))
	p.sent += n
	return wait
}

// maxInFlight returns how many chunks may be unacknowledged, up to limit. It is half of what the last round
// sent. That is enough for long round trips, and a slow network still responds within a second.
func (p *installPacer) maxInFlight(limit int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(max(p.lastSent/2/chunkBytes, minInFlightChunks), limit)
}

// adapt sets the rate for the next round.
func (p *installPacer) adapt() {
	switch achieved := float64(p.sent) / paceSend.Seconds(); {
	case p.contended.seconds > paceAcceptableTotal.Seconds() && p.contended.mean() > max(paceMaxSlowdown*p.baseline.mean(), paceAcceptableLatency.Seconds()):
		p.rate = max(min(p.rate, achieved)/paceStep, paceMinRate)
	case achieved > p.rate/paceStep: // otherwise something else limits it
		p.rate *= paceStep
	}
	p.contended = writeTimes{} // the next writes are measured at another rate
	p.baseline.decay()
}

// recordWrite records a write that has just finished.
func (p *installPacer) recordWrite(began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	took := time.Since(began)
	intoRound := began.Sub(p.roundStart)
	if intoRound < 0 { // in the round before
		intoRound += paceSend + pacePause
	}
	switch {
	case intoRound >= paceIdleReset: // no install is sent
		p.baseline.decay()
		p.baseline.add(took)
	case intoRound < paceSend:
		p.contended.add(took)
	case intoRound >= paceSend+paceSettle && intoRound < paceSend+pacePause:
		p.baseline.add(took)
	}
}
