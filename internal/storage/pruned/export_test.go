package pruned

import "testing"

// SetMaxSpans bounds all summaries until the end of a test, which must not be parallel.
func SetMaxSpans(t *testing.T, n int) {
	before := maxSpans
	maxSpans = n
	t.Cleanup(func() { maxSpans = before })
}
