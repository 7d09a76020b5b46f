package loglimit

import (
	"sync"
	"time"
)

const (
	// firstPause is how long a line that repeats itself is counted before it is logged
	// again, and how long it must not have occurred to be news. Each pause is twice as
	// long as the one before, up to lastPause.
	firstPause = time.Minute
	lastPause  = time.Hour
	// maxRepeats bounds the lines that are remembered.
	maxRepeats = 256
)

// Lines says which of the lines that repeat themselves are logged. A peer that is
// off causes some each second, for days. The zero value is ready.
type Lines struct {
	mu    sync.Mutex
	lines map[string]*line
}

type line struct {
	seen, began time.Time
	pause       time.Duration
	told        int // since began
	missed      int // since the last one that was logged
}

// Due reports whether a line is logged, and how often it was not since the last time.
// burst lines of a key are logged before the first pause.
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
	case now.Sub(l.seen) >= firstPause:
		l.began = now
		l.pause = firstPause
		l.told = 0
	case now.Sub(l.began) >= l.pause:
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

// Forget makes all lines news again.
func (r *Lines) Forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = nil
}
