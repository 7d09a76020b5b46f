package loglimit

import (
	"sync"
	"time"
)

const (
	// firstPause is how long a repeated line is suppressed at first. The pause then doubles, up to lastPause.
	// A line that has not occurred for firstPause counts as new.
	firstPause = time.Minute
	lastPause  = time.Hour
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
	seen, began time.Time // the last occurrence, and the start of the current pause
	pause       time.Duration
	told        int // lines logged since began
	missed      int // lines suppressed since the last one that was logged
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
		l = &line{began: now, seen: now, pause: firstPause}
		r.lines[key] = l
	}

	switch {
	case now.Sub(l.seen) >= firstPause: // it had stopped repeating: allow a new burst
		l.began = now
		l.pause = firstPause
		l.told = 0
	case now.Sub(l.began) >= l.pause: // still repeating: allow one line
		l.began = now
		l.pause = min(2*l.pause, lastPause)
		l.told = burst - 1
	}
	l.seen = now

	if l.told >= burst {
		l.missed++
		return 0, false
	}
	l.told++
	missed, l.missed = l.missed, 0
	return missed, true
}

// Forget resets the limits of all lines.
func (r *Lines) Forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = nil
}
