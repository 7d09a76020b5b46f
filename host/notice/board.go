package notice

import (
	"slices"
	"sync"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A Notice is a condition in a member's report.
type Notice = conclavepb.Notice

// withCode returns a notice whose code differs from that of its condition, because programs read that code in reports.
func withCode(code problem.Code, c health.Condition) *Notice {
	n := c.Notice()
	n.Code = string(code)
	return n
}

// A Board holds the notices that follow from events. The zero value is empty, and safe for concurrent use.
type Board struct {
	mu      sync.Mutex
	notices []*Notice
}

// Add adds a notice, and reports whether it is new.
func (b *Board) Add(n *Notice) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.notices, func(old *Notice) bool { return old.Message == n.Message }) {
		return false
	}
	b.notices = append(b.notices, n)
	return true
}

// Remove removes the notices of a kind.
func (b *Board) Remove(kind health.Kind) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notices = slices.DeleteFunc(b.notices, func(n *Notice) bool { return n.Code == string(kind.Code) })
}

// All returns the notices in the order in which they were posted.
func (b *Board) All() []*Notice {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.notices)
}
