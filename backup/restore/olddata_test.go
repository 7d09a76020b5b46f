package restore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
)

func TestCheckLineage(t *testing.T) {
	head := &branch.Branch{Record: branch.Record{ID: "a", Supersedes: map[string]branch.Mark{"ancestor": {}}}}
	at := segment.Point{Revision: 10, Index: 20}
	r := Result{Plan: Plan{Choice: branch.Choice{Head: head}, Source: head}, At: at, End: at}

	mark := func(revision int64, index uint64) branch.Mark { return branch.Mark{Revision: revision, Index: index} }
	child := func(parent branch.Record, id string, fork branch.Mark) branch.Record {
		c := parent.Child(branch.Recovery, 1, fork, fork.Revision+Margin)
		c.ID = id
		return c
	}
	far := mark(3*Margin, 5)
	successor := child(head.Record, "b", mark(10, 20))
	drill := successor
	drill.Copy = true
	toATime := child(successor, "c", mark(2*Margin, 9))
	toATime.Targets = []string{"10:41"}
	sibling := child(branch.Record{ID: "parent", Supersedes: map[string]branch.Mark{"a": mark(12, 25)}}, "d", mark(3, 3))

	for name, c := range map[string]struct {
		origin branch.Record
		end    branch.Mark
		want   string
	}{
		"later entry":             {head.Record, mark(10, 21), "false <nil>"},
		"same entry":              {head.Record, mark(10, 20), "not later"},
		"lagging":                 {head.Record, mark(9, 19), "not later"},
		"ancestor":                {branch.Record{ID: "ancestor"}, far, "not later"},
		"accidental cluster":      {branch.Record{ID: "x"}, far, "another cluster"},
		"no incarnation":          {branch.Record{}, far, "another cluster"},
		"child":                   {successor, far, "true <nil>"},
		"child of an older state": {child(head.Record, "b", mark(10, 19)), far, "earlier state"},
		"grandchild":              {child(successor, "c", mark(2*Margin, 9)), far, "true <nil>"},
		"grandchild, to a time":   {toATime, far, "another cluster"},
		"copy":                    {drill, far, "another cluster"},
		"abandoned for a sibling": {sibling, far, "another cluster"},
	} {
		if got := fmt.Sprintln(r.CheckLineage(c.origin, c.end)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
