package branch

import (
	"errors"
	"strings"
	"testing"
)

// The hosts were restored from store 0, and then stored their backups in store 1. Store 2 is empty.
func TestChoose_formerCluster(t *testing.T) {
	w := newSimulation(t, true)
	parent := w.newCluster(0)
	parent.change(false)
	child := w.restore(0, 1, Request{})
	former := Former{Incarnation: child.ID, Ancestors: []string{parent.ID}, Path: "/etc/m1.json"}
	empty := former
	unfinished := former
	empty.Empty = true
	unfinished.Incarnation = ""

	_, err := w.read(0, 2).Choose(Request{Former: &former})
	refusal, ok := errors.AsType[*AmbiguousError](err)
	if !ok || len(refusal.Selectors) != 1 {
		t.Fatalf("the older backups are not refused with one candidate: %v", err)
	}
	for _, part := range []string{child.ID, former.Path, "Mount", "--restore-copy", "--forget-cluster"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q lacks %q", err, part)
		}
	}

	for name, tc := range map[string]struct {
		to      int
		request Request
		want    *cluster
		warns   bool
	}{
		"repeated, with the new backups": {1, Request{Former: &former}, child, false},
		"repeated, as advised":           {2, Request{Former: &former, Selector: refusal.Selectors[0]}, parent, true},
		"repeated, to a time":            {2, Request{Former: &former, To: "then", Time: parent.last.Time}, parent, true},
		"after a failed restore":         {2, Request{Former: &unfinished}, parent, false},
		"after an empty boot":            {2, Request{Former: &empty}, parent, false},
		"refreshed copy":                 {2, Request{Former: &former, Copy: true}, parent, false},
		"no record, as with the chart":   {2, Request{}, parent, false},
		"first restore":                  {2, Request{Former: &Former{Incarnation: parent.ID}}, parent, false},
		"the host missed a restore":      {1, Request{Former: &Former{Incarnation: parent.ID}}, child, false},
		"host of an unrelated cluster":   {2, Request{Former: &Former{Incarnation: "x", Ancestors: []string{"y"}}}, parent, false},
		"host of an abandoned restore":   {1, Request{Former: &Former{Incarnation: "x", Ancestors: former.Ancestors}}, child, false},
	} {
		c, err := w.read(0, tc.to).Choose(tc.request)
		if err != nil || c.Head.ID != tc.want.ID || (len(c.Abandoned) > 0) != tc.warns {
			t.Errorf("%s: chose %s, abandoning %q; %v", name, c.Selector, c.Abandoned, err)
		}
	}
}

// A host records incarnation IDs, which the backups no longer have in their names after a rollback.
func TestChoose_formerClusterAfterRollback(t *testing.T) {
	w := newSimulation(t, true)
	c := w.newCluster(0)
	saved := c.diskState
	c.change(false)
	w.start(saved, 0).tick()
	w.memory[0].remove(c.ID)
	for incarnation, ancestor := range map[string]string{c.ID: "earlier", "later": c.ID} {
		_, err := w.read(0, 0).Choose(Request{Former: &Former{Incarnation: incarnation, Ancestors: []string{ancestor}}})
		if (err != nil) != (ancestor == c.ID) {
			t.Errorf("on a host of %s: %v", incarnation, err)
		}
	}
}
