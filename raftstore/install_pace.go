package raftstore

import (
	"sync"
	"time"
)

// An install competes with writes for disks, CPUs and the network. No fixed rate suits every host, so
// installPace measures the spare capacity, as LEDBAT does (RFC 6817). It compares the latency of writes while
// an install is being sent with their latency during a short pause in each round. Both are measured in the
// same round, so a change in the load is not blamed on the install.
//
// The first round runs at full speed. If a round slows writes down, the next one gets the achieved rate
// divided by paceStep, so even a slow disk or network is saturated for only one round. Otherwise the rate is
// multiplied by paceStep.
const (
	// paceFirst is the rate of the first round, in bytes a second.
	paceFirst = 1 << 30
	// paceFloor is the lowest rate. The leader's log cannot be truncated during an install, so the install
	// must finish even if writes suffer. At this rate, 30 GiB take an hour.
	paceFloor = 8 << 20
	// A round sends for paceSend, and then pauses for paceRest.
	paceSend = 850 * time.Millisecond
	paceRest = 150 * time.Millisecond
	// paceSettle is how long after the last byte writes count as undisturbed.
	paceSettle = 30 * time.Millisecond
	// paceHarm is the slowdown of writes above which the rate is reduced: they keep two fifths of their rate.
	paceHarm = 2.5
	// paceQuick is a write latency that is always acceptable. On a fast, idle host any install adds half a
	// millisecond to writes, which would otherwise hold it at paceFloor.
	paceQuick = 5 * time.Millisecond
	paceStep  = 1.5
	// paceRare is a total time of a round's writes that is always acceptable.
	paceRare = 50 * time.Millisecond
	// paceMemory is the weight of earlier rounds in the latency of undisturbed writes. It makes up for the
	// pause being shorter than the rest of a round. The latest paceLeast writes count fully.
	paceMemory = 0.85
	paceLeast  = 10
	// paceForget is the idle time after which the next install starts at paceFirst again.
	paceForget = 10 * time.Second
	// paceSlack is how much unused time a sender may make up for later.
	paceSlack = 20 * time.Millisecond
)

// installPace bounds the rate of all installs that a member sends, together.
type installPace struct {
	mu    sync.Mutex
	rate  float64   // bytes a second
	round time.Time // when the round began
	next  time.Time // when the next byte may leave
	sent  int       // bytes in this round
	last  int       // bytes in the round before

	beside writeTimes // of writes while an install is sent at the present rate
	alone  writeTimes // of writes while it pauses, and before it began
}

// writeTimes has the number of writes and the seconds that they took.
type writeTimes struct{ count, seconds float64 }

func (w *writeTimes) add(took time.Duration) {
	w.count++
	w.seconds += took.Seconds()
}

func (w writeTimes) mean() float64 { return w.seconds / max(w.count, 1) }

// age reduces the weight of earlier writes.
func (w *writeTimes) age() {
	if weight := max(w.count*paceMemory, min(w.count, paceLeast)); weight > 0 {
		w.count, w.seconds = weight, w.seconds*weight/w.count
	}
}

// reserve reserves time for n bytes, and returns how long to wait before sending them.
func (p *installPace) reserve(n int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	switch elapsed := now.Sub(p.round); {
	case elapsed >= paceForget:
		p.rate = paceFirst
		p.round = now
		p.sent = 0
		p.last = 0
		p.beside = writeTimes{}
	case elapsed >= paceSend+paceRest:
		p.adapt()
		p.round, p.sent, p.last = now, 0, p.sent
	}

	if earliest := now.Add(-paceSlack); p.next.Before(earliest) {
		p.next = earliest
	}
	// Send nothing during the pause at the end of the round.
	if pauseStart := p.round.Add(paceSend); !p.next.Before(pauseStart) {
		p.next = pauseStart.Add(max(p.next.Sub(pauseStart), paceRest))
	}

	wait := max(p.next.Sub(now), 0)
	p.next = p.next.Add(time.Duration(float64(n) / p.rate * float64(time.Second)))
	p.sent += n
	return wait
}

// chunks returns how many chunks may be unacknowledged, up to limit. It is half of what the last round
// sent. That is enough for long round trips, and a slow network still responds within a second.
func (p *installPace) chunks(limit int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(max(p.last/2/chunkBytes, chunksAtOnce), limit)
}

// adapt sets the rate for the next round.
func (p *installPace) adapt() {
	switch achieved := float64(p.sent) / paceSend.Seconds(); {
	case p.beside.seconds > paceRare.Seconds() && p.beside.mean() > max(paceHarm*p.alone.mean(), paceQuick.Seconds()):
		p.rate = max(min(p.rate, achieved)/paceStep, paceFloor)
	case achieved > p.rate/paceStep: // otherwise something else limits it
		p.rate *= paceStep
	}
	p.beside = writeTimes{} // the next writes are measured at another rate
	p.alone.age()
}

// wrote records a write that has just finished.
func (p *installPace) wrote(began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	took := time.Since(began)
	intoRound := began.Sub(p.round)
	if intoRound < 0 { // in the round before
		intoRound += paceSend + paceRest
	}
	switch {
	case intoRound >= paceForget: // no install is sent
		p.alone.age()
		p.alone.add(took)
	case intoRound < paceSend:
		p.beside.add(took)
	case intoRound >= paceSend+paceSettle && intoRound < paceSend+paceRest:
		p.alone.add(took)
	}
}
