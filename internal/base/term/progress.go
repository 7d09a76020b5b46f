package term

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

const (
	// RedrawInterval is the minimum time between two updates of a line.
	RedrawInterval = 200 * time.Millisecond
	progressWidth  = 30 // of the bar, in characters
)

// Progress draws a progress bar with amounts and rate on a terminal, and nothing elsewhere.
type Progress struct {
	out       io.Writer // nil: nothing is drawn
	label     string
	Unit      func(int64) string // formats an amount; bytes by default
	start     time.Time
	lastDrawn time.Time
}

// NewProgress returns a Progress that draws on out.
func NewProgress(out io.Writer, label string) *Progress {
	p := &Progress{label: label, Unit: func(n int64) string { return humanize.Bytes(uint64(n)) }, start: time.Now()}
	if IsTerminal(out) {
		p.out = out
	}
	return p
}

// Update reports that done of total units are finished.
func (p *Progress) Update(done, total int64) {
	if p.out == nil {
		return
	}
	if done < total && time.Since(p.lastDrawn) < RedrawInterval {
		return
	}
	p.lastDrawn = time.Now()
	Redraw(p.out, p.line(done, total, p.lastDrawn.Sub(p.start)))
}

func (p *Progress) line(done, total int64, elapsed time.Duration) string {
	fraction := 1.0
	if total > 0 {
		fraction = min(float64(done)/float64(total), 1)
	}
	filled := int(fraction * progressWidth)
	rate := int64(float64(done) / max(elapsed.Seconds(), 0.001))

	bar := fmt.Sprintf("[%s%s] ", strings.Repeat("=", filled), strings.Repeat(" ", progressWidth-filled))
	numbers := fmt.Sprintf("%3.0f%% %s of %s, %s/s", 100*fraction, p.Unit(done), p.Unit(total), p.Unit(rate))
	if width := Width(p.out); width > 0 && len(p.label)+len(bar)+len(numbers)+1 >= width {
		bar = ""
	}
	return p.label + " " + bar + numbers
}

// Done moves the cursor below the bar.
func (p *Progress) Done() {
	if p.out != nil && !p.lastDrawn.IsZero() {
		fmt.Fprintln(p.out)
	}
}

// Elapsed shows how long an operation without progress reports has run. The returned function
// ends its goroutine, and clears the line.
func Elapsed(out io.Writer, label string) (done func()) {
	if !IsTerminal(out) {
		return func() {}
	}

	stop := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		start := time.Now()
		for tick := time.Tick(time.Second); ; {
			Redraw(out, fmt.Sprintf("%s, %d s", label, int(time.Since(start).Seconds())))
			select {
			case <-stop:
				Redraw(out, "")
				return
			case <-tick:
			}
		}
	}()

	return func() {
		close(stop)
		<-stopped
	}
}
