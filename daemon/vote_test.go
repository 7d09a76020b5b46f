package daemon

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

func TestMissingVote(t *testing.T) {
	members := []fsm.Member{{ID: 1}, {ID: 2, Pending: true}, {ID: 3, Learner: true}, {ID: 4, Learner: true}}
	for name, c := range map[string]struct {
		self   uint64
		target int
		want   string
	}{
		"a learner while a voter is missing": {3, 3, "2 of 3 voters"},
		"a voter while another is missing":   {1, 3, ""},
		"a standby":                          {3, 2, ""},
		"a learner without a target size":    {3, 0, ""},
		"a removed learner":                  {5, 2, "removed"},
	} {
		got := missingVote(members, c.self, c.target)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
