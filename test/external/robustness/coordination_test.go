//go:build linux

package robustness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/external/robustness/rig"
)

const (
	checkLock       = "lock"
	checkLease      = "lease"
	checkPermission = "permission"
)

// callTimeout is short, so that clients keep sending requests to a member that is paused or isolated.
const callTimeout = 500 * time.Millisecond

// errIncomplete means that a history has no violation, but lacks something that its checker must examine.
var errIncomplete = errors.New("the history is incomplete")

// TestCoordination checks locks, leases and permissions under each fault.
func TestCoordination(t *testing.T) {
	if *etcdFlag != "" {
		testkit.SkipForSuite(t, "robustness", "etcd does not bound the expiry of leases, or cancel a watch that loses its permission")
	}
	runRounds(t, workload{
		checks: []string{checkLock, checkLease, checkPermission},
		short:  []string{"partition-leader", "move-leader"},
		run:    runCoordination,
	})
}

func runCoordination(t *testing.T, r *round) {
	o := r.options()
	if !shortForm() && r.choose(1, 4) == 0 {
		o.Hold = keptTTL + time.Second
	}
	c := rig.Start(t, o)
	s := startClientGroup(t, c)
	defer s.stop()

	// When the fault begins, some leases have renewals that only the leader knows of, and others have none.
	sleep(t.Context().Done(), time.Duration(1000+r.choose(2, 1000))*time.Millisecond)
	r.inject(t, c)
	s.record(func(h *coordinationHistory) { h.Healed = s.now() })
	close(s.healed)

	for deadline := time.Now().Add(time.Minute); !t.Failed() && !s.decided() && time.Now().Before(deadline); {
		if r.fault.Name == "move-leader" { // leases must expire while leadership keeps moving
			r.inject(t, c)
		} else {
			sleep(t.Context().Done(), 250*time.Millisecond)
		}
	}
	s.stop()

	h := &s.history
	data, err := json.Marshal(h)
	if err := errors.Join(err, os.WriteFile(filepath.Join(r.dir, "coordination.json"), data, 0o600)); err != nil {
		t.Error(err)
	}

	for check, err := range h.check() {
		r.record(t, check, err)
	}

	r.count("lock acquisitions", len(h.Locks))
	r.count("leases", len(h.Leases.Leases))
	r.count("permission grants", len(h.Permissions.Grants))
	r.count("allowed or denied requests", len(h.Permissions.Requests))
}

// A span is the time from a request to its response. All times of a history count from its start, on
// the monotonic clock of the test.
type span struct{ Call, Return time.Duration }

// coordinationHistory is what the clients of one round saw.
type coordinationHistory struct {
	Healed      time.Duration // when the cluster had recovered from the fault
	Locks       lockHistory
	Leases      leaseHistory
	Permissions permissionHistory
}

func (h *coordinationHistory) check() map[string]error {
	return map[string]error{
		checkLock:       h.Locks.check(h.Healed),
		checkLease:      h.Leases.check(),
		checkPermission: h.Permissions.check(h.Healed),
	}
}

// A clientGroup holds the running clients of one round. They use gRPC directly, because etcd's client
// repeats some requests.
type clientGroup struct {
	ctx     context.Context
	cancel  context.CancelFunc
	clients sync.WaitGroup
	start   time.Time
	healed  chan struct{}      // closed when the cluster has recovered
	root    []*grpc.ClientConn // one for each member

	mu      sync.Mutex
	history coordinationHistory
}

func startClientGroup(t *testing.T, c *rig.Cluster) *clientGroup {
	t.Helper()
	s := &clientGroup{start: time.Now(), healed: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(t.Context())
	t.Cleanup(s.stop)
	for i := range c.Endpoints() {
		s.root = append(s.root, c.Client(t, "root", i).ActiveConnection())
	}
	s.startPermissions(t, c)
	s.startLeases(t)
	s.startLocks()
	return s
}

func (s *clientGroup) stop() {
	s.cancel()
	s.clients.Wait()
}

func (s *clientGroup) now() time.Duration { return time.Since(s.start) }

func (s *clientGroup) record(f func(*coordinationHistory)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.history)
}

// decided reports whether a checker has found a violation, or all of them have passed.
func (s *clientGroup) decided() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	complete := true
	for _, err := range s.history.check() {
		if errors.Is(err, errIncomplete) {
			complete = false
		} else if err != nil {
			return true
		}
	}
	return complete
}

// every starts a client that repeats step with a pause.
func (s *clientGroup) every(pause time.Duration, step func()) {
	s.clients.Go(func() {
		for sleep(s.ctx.Done(), pause) {
			step()
		}
	})
}

// anyMember returns root's connection to a random member.
func (s *clientGroup) anyMember() *grpc.ClientConn { return s.root[rand.IntN(len(s.root))] }

// timed sends one request.
func timed[Req, Resp any](s *clientGroup, rpc func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req) (Resp, span, error) {
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	defer cancel()
	call := s.now()
	resp, err := rpc(ctx, req)
	return resp, span{call, s.now()}, err
}

// retryOnMembers sends a request to one member after another, until it succeeds or fails with acceptedErr.
// It reports false if the round ends first.
func (s *clientGroup) retryOnMembers(acceptedErr error, request func(*grpc.ClientConn) error) bool {
	for i := rand.IntN(len(s.root)); ; i++ {
		if err := request(s.root[i%len(s.root)]); err == nil || errors.Is(err, acceptedErr) {
			return true
		}
		if !sleep(s.ctx.Done(), 20*time.Millisecond) {
			return false
		}
	}
}

// millis returns a time of a handwritten history.
func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// A mutation changes a valid history. The checker must then return an error with the text want.
type mutation[H any] struct {
	name, want string
	change     func(*H)
}

func expectMutationsRejected[H any](t *testing.T, valid func() *H, check func(*H) error, forgeries []mutation[H]) {
	t.Helper()
	if err := check(valid()); err != nil {
		t.Fatalf("the valid history is rejected: %v", err)
	}
	for _, f := range forgeries {
		h := valid()
		f.change(h)
		if err := check(h); !strings.Contains(fmt.Sprint(err), f.want) {
			t.Errorf("%s: got %v, want an error with %q", f.name, err, f.want)
		}
	}
}
