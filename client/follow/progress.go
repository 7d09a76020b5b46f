package follow

import (
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/term"
)

const (
	// logInterval is how often progress is printed if the output is not a terminal.
	logInterval = 30 * time.Second
	// caughtUpDelay is how far a copy may be behind its source and still count as caught up. While
	// clients write, some revisions are always in transit, so the lag may never be 0.
	caughtUpDelay = 2 * pollInterval
)

// reporter prints the replication lag: on one status line of a terminal, or else as periodic lines.
// It is safe for concurrent use.
type reporter struct {
	out            io.Writer
	terminal       bool
	json           bool
	sourceRevision atomic.Int64 // revision of the source
	replicated     atomic.Int64 // revision of the new cluster

	mu       sync.Mutex
	drawn    bool // the status line is on the screen
	caughtUp bool // "Caught up" was printed
	last     time.Time
	previous poll // at the last call of show
}

// A poll is the revision of the source at some time.
type poll struct {
	revision int64
	at       time.Time
}

func (p *reporter) observeSource(revision int64) { storeMax(&p.sourceRevision, revision) }

// observeCopy records a revision that the new cluster has.
func (p *reporter) observeCopy(revision int64) { storeMax(&p.replicated, revision) }

// storeMax atomically sets highest to revision, unless it is already at least that high.
func storeMax(highest *atomic.Int64, revision int64) {
	for current := highest.Load(); revision > current && !highest.CompareAndSwap(current, revision); current = highest.Load() {
	}
}

// printf prints a line below the status line.
func (p *reporter) printf(format string, args ...any) {
	p.fprintf(p.out, "%s", p.line(fmt.Sprintf(format, args...)))
}

// line returns a message in the format of the output.
func (p *reporter) line(message string) string {
	if !p.json {
		return message
	}
	text, _ := json.Marshal(map[string]any{ // cannot fail for strings and numbers
		"time": time.Now().UTC().Format(time.RFC3339), "message": message, "revision": p.replicated.Load(), "source_revision": p.sourceRevision.Load(),
	})
	return string(text)
}

// fprintf is printf for another stream.
func (p *reporter) fprintf(to io.Writer, format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drawn {
		fmt.Fprintln(p.out)
		p.drawn = false
	}
	fmt.Fprintf(to, format+"\n", args...)
}

// show prints the lag after a poll of the source, and says once that the copy has caught up.
func (p *reporter) show() {
	replicated := p.replicated.Load()
	newest := p.sourceRevision.Load()
	lag := max(newest-replicated, 0)

	p.mu.Lock()
	keepsUp := replicated >= p.previous.revision && time.Since(p.previous.at) <= caughtUpDelay
	justCaughtUp := (lag == 0 || keepsUp) && !p.caughtUp
	p.caughtUp = p.caughtUp || justCaughtUp
	p.previous = poll{revision: newest, at: time.Now()}
	p.mu.Unlock()

	if justCaughtUp {
		p.printf("Caught up with the source at revision %d: clients can move to the new cluster", replicated)
		return
	}
	p.update(fmt.Sprintf("Revision %d, lag %d", replicated, lag))
}

func (p *reporter) update(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch now := time.Now(); {
	case p.terminal && now.Sub(p.last) >= term.RedrawInterval:
		term.Redraw(p.out, text)
		p.drawn = true
		p.last = now
	case !p.terminal && now.Sub(p.last) >= logInterval:
		fmt.Fprintln(p.out, p.line(text))
		p.last = now
	}
}
