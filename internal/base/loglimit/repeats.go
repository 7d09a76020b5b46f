package loglimit

import (
	"sync"
	"time"
)

const (
	// minPause is how long a repeated line is suppressed at first. The pause then doubles, up to maxPause.
	// A line that has not occurred for minPause counts as new.
	minPause = time.Minute
	maxPause = time.Hour
	// maxRepeats bounds the lines that are remembered.
	maxRepeats = 256
)

// Lines rate-limits repeated log lines. A peer that is down can cause several each second, for days.
// The zero value is ready for use.
type Lines struct {
	mu    sync.Mutex
	lines map[string]*line
}

type line struct {
	lastSeen, pauseStart time.Time // the last occurrence, and the start of the current pause
	pause                time.Duration
	logged               int // lines logged since began
	suppressed           int // lines suppressed since the last one that was logged
}

// Due reports whether to log a line, and how many with its key were suppressed since the last one.
// Up to burst lines are logged before the first pause.
func (r *Lines) Due(key string, burst int, now time.Time) (missed int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	l := r.lines[key]
	if l == nil {
		if r.lines == nil || len(r.lines) >= maxRepeats {
			r.lines = map[string]*line{}
		}
		l = &line{pauseStart: now, lastSeen: now, pause: minPause}
		r.lines[key] = l
	}

	switch {
	case now.Sub(l.lastSeen) >= minPause: // it had stopped repeating: allow a new burst
		l.pauseStart = now
		l.pause = minPause
		l.logged = 0
	case now.Sub(l.pauseStart) >= l.pause: // still repeating: allow one line
		l.pauseStart = now
		l.pause = min(2*l.pause, maxPause)
		l.logged = burst - 1
	}
	l.lastSeen = now

	if l.logged >= burst {
		l.suppressed++
		return 0, false
	}
	l.logged++
	missed, l.suppressed = l.suppressed, 0
	return missed, true
}

// Reset resets the limits of all lines.
func (r *Lines) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = nil
}
