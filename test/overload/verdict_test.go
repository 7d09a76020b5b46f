package overload

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/test/testproc"
)

func TestPlan_repeatableAndComplete(t *testing.T) {
	short := plan(7, loads, 3, 0)
	planned := map[string]bool{}
	for _, r := range short {
		for _, s := range r.steps {
			planned[s.load.name()] = true
		}
	}
	if len(planned) != len(loads) {
		t.Errorf("the short plan has %d of %d loads", len(planned), len(loads))
	}

	long := plan(7, loads, 3, 10*time.Minute)
	if fmt.Sprint(long[:len(short)]) != fmt.Sprint(short) || fmt.Sprint(plan(8, loads, 3, 0)) == fmt.Sprint(short) {
		t.Error("the seed alone must decide the first rounds")
	}

	var total time.Duration
	for _, r := range long {
		total += r.length
	}
	if total < 10*time.Minute || total >= 10*time.Minute+longRound {
		t.Errorf("a plan for ten minutes takes %v", total)
	}
}

func TestTally_mistakesAreNotLoad(t *testing.T) {
	for err, want := range map[error]int{
		nil:                                    1,
		io.ErrUnexpectedEOF:                    1,
		rpctypes.ErrGRPCRequestTooManyRequests: 1,
		rpctypes.ErrGRPCPermissionDenied:       0,
		rpctypes.ErrGRPCNoSpace:                0,
		net.ErrClosed:                          0,
		errNotConnected:                        0,
		jsonError([]byte("Not Found")):         0,
	} {
		var outcomes tally
		outcomes.add(err)
		if outcomes.reached() != want {
			t.Errorf("%v counts as %v", err, &outcomes)
		}
	}
}

func TestWitness_findsMissedEvent(t *testing.T) {
	w := &witness{cluster: &cluster{t: t}}
	w.events.Store(int64(3), true)
	w.revision.Store(3)
	var result Result
	w.verifyEvents(&result, testproc.Writes{{Revision: 2}, {Revision: 3}})
	if result.Events != (Count{Failed: 1, Total: 2}) {
		t.Errorf("got %v missed events, want 1 of 2", result.Events)
	}
}

func TestResult_uncheckedIsAProblem(t *testing.T) {
	ok := Count{Total: 1}
	for leases, want := range map[Count]int{ok: 0, {}: 1, {Failed: 1, Total: 3}: 1} {
		result := Result{Durable: ok, Leases: leases, Events: ok, Status: ok, Liveness: ok, Recovered: ok}
		if problems := result.Problems(); len(problems) != want {
			t.Errorf("with %v leases lost, got %q", leases, problems)
		}
	}
}
