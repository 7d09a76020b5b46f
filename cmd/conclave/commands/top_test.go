package commands

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The rows sum all members and exclude earlier usage, even if that has since moved to the row "(others)".
func TestTopRows(t *testing.T) {
	usage := func(user string, writes, micros uint64, roles ...string) *conclavepb.Usage {
		return &conclavepb.Usage{User: user, Writes: writes, BytesIn: 10 * writes, Microseconds: micros, Roles: roles}
	}
	response := func(callers ...*conclavepb.Usage) *conclavepb.UsageResponse {
		return &conclavepb.UsageResponse{Callers: callers}
	}

	before := map[uint64]*conclavepb.UsageResponse{
		1: response(usage("alice", 100, 1000), usage("idle", 50, 10)), 2: response(usage("alice", 7, 100), usage("anew", 1000, 1000)),
	}
	after := map[uint64]*conclavepb.UsageResponse{
		1: response(usage("alice", 120, 1300, "a", "b"), usage("idle", 50, 10)), 2: response(usage("alice", 27, 400, "a", "b"), usage("anew", 10, 400), usage("", 1004, 1000)),
		3: response(usage("late", 9, 9)), // it did not answer before
	}

	show := func(by string) string {
		var b strings.Builder
		if err := printTop(&b, by, topRows(before, after, by, 2)); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}

	if got, want := show("user"), `user      time  reads/s  writes/s  in/s   out/s  refused/s
"alice"   60 %  0.0      20.0      200 B  0 B    0.0
"anew"    40 %  0.0      5.0       50 B   0 B    0.0
(others)  0 %   0.0      2.0       20 B   0 B    0.0
`; got != want {
		t.Errorf("got\n%s", got)
	}
	if got := show("role"); !strings.Contains(got, `"a"       60 %`) || !strings.Contains(got, `"b"       60 %`) || !strings.Contains(got, `(others)  40 %`) {
		t.Errorf("by role\n%s", got)
	}

	text, err := json.Marshal(topRows(before, after, "user", 2)[0])
	if err != nil || !strings.HasPrefix(string(text), `{"user":"alice","reads":0,"writes":20,`) {
		t.Errorf("%s, %v", text, err)
	}
}

// A caller that was evicted from the table and added again is counted from zero, even if some counters have
// grown.
func TestTopRows_counterReset(t *testing.T) {
	singleMember := func(list ...*conclavepb.Usage) map[uint64]*conclavepb.UsageResponse {
		return map[uint64]*conclavepb.UsageResponse{1: {Callers: list}}
	}
	before := &conclavepb.Usage{User: "a", Reads: 10, Microseconds: 10}
	after := &conclavepb.Usage{User: "a", Writes: 20, Microseconds: 20}
	rows := topRows(singleMember(before), singleMember(after, &conclavepb.Usage{Reads: 10, Microseconds: 10}), "user", 1)
	if len(rows) != 1 || rows[0].Reads != 0 || rows[0].Writes != 20 {
		t.Errorf("the rows are %+v", rows)
	}
}
