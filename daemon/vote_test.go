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
		down   uint64
		want   string
	}{
		"a learner while a voter is missing":      {self: 3, target: 3, want: "2 of 3 voters"},
		"a learner while a voter is down":         {self: 3, target: 2, down: 1, want: "1 of 2 voters are running"},
		"a voter while another is missing":        {self: 1, target: 3},
		"a voter while another is down":           {self: 1, target: 2, down: 2},
		"a standby":                               {self: 3, target: 2},
		"a standby while another is down":         {self: 3, target: 2, down: 4},
		"a standby while a surplus voter is down": {self: 3, target: 1, down: 2},
		"a learner without a target size":         {self: 3, down: 1},
		"a removed learner":                       {self: 5, target: 2, want: "removed"},
	} {
		got := missingVote(members, c.self, c.target, func(id uint64) bool { return id != c.down })
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
