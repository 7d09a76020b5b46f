package testhealth

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Provoked fails the test unless found has a condition with the code, and with all placeholders filled in.
//
// Write the code as a string literal: a test in package doctor searches the source for these calls, and fails for a
// condition that no test provokes.
func Provoked(t testing.TB, code problem.Code, found ...health.Condition) {
	t.Helper()
	for _, c := range found {
		if c.Code != code {
			continue
		}
		if placeholder := health.Placeholder().FindString(c.Error()); placeholder != "" {
			t.Errorf("%s has no value for %s", code, placeholder)
		}
		return
	}
	t.Errorf("the condition %s is not among %q", code, found)
}

// Of returns the conditions in notices.
func Of(notices ...*conclavepb.Notice) (all []health.Condition) {
	for _, n := range notices {
		all = append(all, health.FromProto(n.GetCondition()))
	}
	return all
}
