package testkit

import (
	"slices"
	"strings"
	"sync"
)

// A Buffer collects output, such as a log, that a test reads while other goroutines write it.
// The zero value is ready to use.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write implements io.Writer. It never fails.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns everything that was written.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Count returns the number of lines that contain all of parts.
func (b *Buffer) Count(parts ...string) int {
	n := 0
	for line := range strings.Lines(b.String()) {
		missing := func(part string) bool { return !strings.Contains(line, part) }
		if !slices.ContainsFunc(parts, missing) {
			n++
		}
	}
	return n
}

// Has reports whether one line contains all of parts.
func (b *Buffer) Has(parts ...string) bool { return b.Count(parts...) > 0 }
