package doctor

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Hosts with the default peer URL all have the same cluster ID.
func TestEndpoints_twoIncarnations(t *testing.T) {
	for other, want := range map[string]int{"a": 0, "": 0, "b": 1} {
		f := endpoints([]Member{{Raft: &conclavepb.RaftReport{Ready: true, Incarnation: "a"}}, {Raft: &conclavepb.RaftReport{Ready: true, Incarnation: other}}})
		if len(f.Problems) != want {
			t.Errorf("incarnation %q: %q", other, f.Problems)
		}
	}
}
