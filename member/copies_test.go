package member

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/copies"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// startConnected starts three members, and waits until they are connected.
func startConnected(t *testing.T) []*fixture {
	t.Helper()
	all := startCluster(t, 3)
	for _, f := range all {
		testkit.Until(t, "the members are ready", func() bool {
			return f.startOf(1) != "" && f.startOf(2) != "" && f.startOf(3) != ""
		})
	}
	return all
}

func TestCopy_rejectedAndAccepted(t *testing.T) {
	all := startConnected(t)
	witness := all[0]
	var want []copies.Rejection
	for _, id := range []uint64{2, 1} { // another member's copy, then its own
		want = append(want, copies.Rejection{Member: id, Copy: "c", Original: fmt.Sprint("o", id)})
		testkit.Until(t, "the copy is rejected", func() bool {
			witness.SawCopy(id, fmt.Sprintf("a,o%d,c", id))
			return slices.Equal(all[2].View().Members.Copies(), want)
		})
	}

	for id, want := range map[uint64]error{2: nil, 3: ErrNoRejection, 9: ErrMemberNotFound} {
		r, err := witness.AcceptCopy(testContext(t), &conclavepb.AcceptCopyRequest{Member: id})
		if !errors.Is(err, want) || (err == nil && r.GetLifted() != 1) {
			t.Errorf("member %d: %v, %v; want %v", id, r, err, want)
		}
	}

	if got := witness.View().Members.Copies(); !slices.Equal(got, want[1:]) {
		t.Errorf("after lifting: %v", got)
	}
	if ids := witness.CopyConflicts(); len(ids) > 0 {
		t.Errorf("conflicts: %v", ids)
	}
}

func TestCopy_undecidedIsAConflict(t *testing.T) {
	parallelUnlessShort(t)

	for name, starts := range map[string]string{"unknown start": "", "same start": "a,o2"} {
		t.Run(name, func(t *testing.T) {
			f := startConnected(t)[0]
			f.SawCopy(2, starts)
			f.SawCopy(9, starts)

			if err := f.rejectCopy(sighting{2, starts}); err != nil || len(f.View().Members.Copies()) > 0 {
				t.Errorf("rejected %v, %v", f.View().Members.Copies(), err)
			}
			if ids := f.CopyConflicts(); !slices.Equal(ids, []uint64{2}) {
				t.Errorf("conflicts: %v", ids)
			}
		})
	}
}

func TestCopy_sightingsAreBoundedAndExpire(t *testing.T) {
	f := startCluster(t, 1)[0]
	f.Stop() // nothing takes them from the queue
	for i := range 3 * maxSightings {
		f.SawCopy(1, fmt.Sprint(i))
	}
	if n := len(f.sightings.seen); n != maxSightings {
		t.Errorf("%d sightings", n)
	}

	for s, seenAt := range f.sightings.seen {
		f.sightings.seen[s] = seenAt.Add(-sightingTTL)
	}
	if ids := f.CopyConflicts(); len(ids) > 0 {
		t.Errorf("conflicts: %v", ids)
	}
}

func TestCopy_original(t *testing.T) {
	members := []fsm.Member{{}, {}, {}, {}, {Learner: true}, {Pending: true}}
	for _, c := range []struct {
		starts []string
		want   string
	}{
		{[]string{"o", "o", "o", "", "", ""}, "o"},
		{[]string{"o", "o", "o", "p", "", ""}, "o"},
		{[]string{"o", "o", "", "", "o", "o"}, ""},
		{[]string{"o", "o", "p", "p", "", ""}, ""},
		{[]string{"o", "o", "o", "c", "", ""}, ""},
		{[]string{"o", "o", "o", "o", "c", ""}, ""},
		{[]string{"o", "", "", "", "", ""}, ""},
	} {
		if got := originalOf(members, c.starts, "c"); got != c.want {
			t.Errorf("%q: %q, want %q", c.starts, got, c.want)
		}
	}
}
