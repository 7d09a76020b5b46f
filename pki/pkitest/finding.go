package pkitest

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/pki/verdict"
)

// WantFinding asserts that the finding of a check has the given state and contains the given text.
func WantFinding(t *testing.T, v *verdict.Verdict, check, state, words string) {
	t.Helper()
	for _, f := range v.Findings {
		if f.Check == check {
			if f.State != state || !strings.Contains(f.Text, words) {
				t.Errorf("%s: %s, %q; want %s, %q", check, f.State, f.Text, state, words)
			}
			return
		}
	}
	t.Errorf("no finding about %s in %v", check, v.Findings)
}
