package loglimit

import (
	"sync"
	"time"

	"github.com/rs/zerolog"
)

// A Burst writes at most burstLines lines per burstPeriod.
const (
	burstLines  = 20
	burstPeriod = 10 * time.Second
)

// Burst writes the first lines of a burst and, at the end of the period, one summary line with
// the number of suppressed lines. It is safe for concurrent use.
type Burst struct {
	log     zerolog.Logger
	level   zerolog.Level
	summary string

	mu                  sync.Mutex
	written, suppressed int
	timer               *time.Timer // nil outside a period
}

// NewBurst returns a Burst that logs at level. summary is the message of the summary line.
func NewBurst(log zerolog.Logger, level zerolog.Level, summary string) *Burst {
	return &Burst{log: log, level: level, summary: summary}
}

// Line starts a line. Over the limit it returns nil, for which zerolog writes nothing.
func (b *Burst) Line() *zerolog.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.timer == nil {
		b.timer = time.AfterFunc(burstPeriod, b.Flush)
	}
	if b.written >= burstLines {
		b.suppressed++
		return nil
	}
	b.written++
	return b.log.WithLevel(b.level) //nolint:zerologlint // the caller sends it
}

// Flush ends the period and writes its summary, if any. Call it at shutdown.
func (b *Burst) Flush() {
	b.mu.Lock()
	if b.timer != nil {
		b.timer.Stop()
	}
	suppressed := b.suppressed
	b.written = 0
	b.suppressed = 0
	b.timer = nil
	b.mu.Unlock()
	if suppressed > 0 {
		b.log.WithLevel(b.level).Int("count", suppressed).Msg(b.summary)
	}
}
