package mesh

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// shortTimeouts makes a process detect quickly that it is a duplicate.
func shortTimeouts(c *Config) {
	c.ElectionTimeout = 500 * time.Millisecond
	c.Times = Times{Duplicate: 300 * time.Millisecond, Backoff: 10 * time.Millisecond}
}

// tolerateSlowPings is like shortTimeouts, but a process that responds slowly to a ping is not superseded.
func tolerateSlowPings(c *Config) {
	shortTimeouts(c)
	c.ElectionTimeout = testTimeout
}

// sessionsWith are the open connections with a peer.
func sessionsWith(m *Mesh, peer uint64) (in, out *session) {
	p := m.Peer(peer)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.in, p.out
}

// A copy of a member's data directory is started while the member runs. The copy's
// error names the member's address, and the member notices nothing.
func TestMesh_copyIsRefused(t *testing.T) {
	var meshes [3]*Mesh
	peers := map[uint64][]string{}
	for i := range meshes {
		id := uint64(i + 1)
		m, url := tcpMesh(t, id, tolerateSlowPings)
		meshes[i] = m
		peers[id] = []string{url}
	}
	for _, m := range meshes {
		m.SetPeers(peers)
	}

	original := meshes[2]
	for id := uint64(1); id <= 2; id++ {
		awaitConnected(t, original, id)
		awaitConnected(t, meshes[id-1], 3)
	}
	in, out := sessionsWith(meshes[0], 3)

	copied, _ := tcpMesh(t, 3, tolerateSlowPings) // the same data directory
	copied.SetPeers(peers)
	start := time.Now()
	// The original must keep serving calls until the copy learns that it is a duplicate.
	var err error
	for err == nil {
		select {
		case err = <-copied.Duplicate():
		case <-time.After(testTimeout):
			t.Fatal("the copy was not notified")
		default:
			for _, peer := range []uint64{1, 2} {
				if err := call(t, original, peer, "as ever", testTimeout); err != nil {
					t.Fatalf("the original was disturbed: %v", err)
				}
			}
		}
	}

	if took := time.Since(start); took < 300*time.Millisecond {
		t.Errorf("believed after %v", took)
	}
	if !errors.Is(err, ErrDuplicate) || !errors.Is(err, errRefused) {
		t.Errorf("the copy got %v", err)
	}
	for _, part := range []string{"member 3", "connected from 127.0.0.1:", "answering at " + peers[3][0], "copy of a data directory"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q is not in: %v", part, err)
		}
	}

	if nowIn, nowOut := sessionsWith(meshes[0], 3); nowIn != in || nowOut != out {
		t.Error("the original lost a connection")
	}
	for _, p := range copied.Peers() {
		if p.Inbound || p.Outbound {
			t.Errorf("the copy is connected with %x", p.ID)
		}
	}
	select {
	case err := <-original.Duplicate():
		t.Errorf("the original got %v", err)
	default:
	}
}

// A peer that dials a copy does not mistake it for the member.
func TestMesh_copyIsNotDialled(t *testing.T) {
	a, urlA := tcpMesh(t, 1, tolerateSlowPings)
	original, _ := tcpMesh(t, 2, tolerateSlowPings)
	original.SetPeers(map[uint64][]string{1: {urlA}})
	testkit.Until(t, "the original is connected", func() bool { return statusOf(a, 2).Inbound })
	_, urlCopy := tcpMesh(t, 2, tolerateSlowPings)
	a.SetPeers(map[uint64][]string{2: {urlCopy}})
	testkit.Until(t, "the dial is given up", func() bool {
		p := statusOf(a, 2)
		return p.Inbound && !p.Outbound && errors.Is(p.LastError, ErrDuplicate)
	})
	if err := call(t, a, 2, "by its own connection", testTimeout); err != nil {
		t.Error(err)
	}
}

// A member whose host died is silent. Its next process under the same id waits
// half an election timeout, not until the connections are given up.
func TestMesh_silentProcessIsSuperseded(t *testing.T) {
	a, urlA := tcpMesh(t, 1, shortTimeouts)
	stuckPeer(t, urlA, 2)
	testkit.Until(t, "the first is connected", func() bool { return statusOf(a, 2).Inbound })
	old, _ := sessionsWith(a, 2)
	since := statusOf(a, 2).Since

	stalls := testkit.MeasureStalls(t)
	start := time.Now()
	next, _ := tcpMesh(t, 2, func(c *Config) { shortTimeouts(c); c.Instance = "stuck" })
	next.SetPeers(map[uint64][]string{1: {urlA}})
	testkit.Until(t, "the second is connected", func() bool { return statusOf(next, 1).Outbound })
	took := time.Since(start)

	if took > 2*time.Second {
		stalls.SkipAfter(t, 100*time.Millisecond)
	}
	if took < 250*time.Millisecond || took > 2*time.Second {
		t.Errorf("accepted after %v, want half an election timeout of 500 ms", took)
	}

	if cause := old.closeCause(); !errors.Is(cause, errSuperseded) {
		t.Errorf("the first ended with %v", cause)
	}
	if p := statusOf(a, 2); p.Since.Equal(since) {
		t.Error("Since was not reset for the new process")
	}

	if err := call(t, next, 1, "works", testTimeout); err != nil {
		t.Error(err)
	}
}

// A process that was paused until another one superseded it learns that it is a duplicate when it resumes.
func TestMesh_supersededProcessLearnsIt(t *testing.T) {
	t.Parallel()
	a, urlA := tcpMesh(t, 1, shortTimeouts)
	var stopped atomic.Bool
	first, _ := tcpMesh(t, 2, func(c *Config) {
		shortTimeouts(c)
		c.Intercept = func(uint64, []byte, func([]byte)) bool { return !stopped.Load() }
	})
	first.SetPeers(map[uint64][]string{1: {urlA}})
	testkit.Until(t, "the first is connected", func() bool { return statusOf(a, 2).Inbound })

	stopped.Store(true)
	second, _ := tcpMesh(t, 2, shortTimeouts)
	second.SetPeers(map[uint64][]string{1: {urlA}})
	testkit.Until(t, "the second is connected", func() bool { return statusOf(second, 1).Outbound })

	stopped.Store(false)
	select {
	case err := <-first.Duplicate():
		if !errors.Is(err, ErrDuplicate) {
			t.Error(err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the first process was not notified")
	}

	select {
	case err := <-second.Duplicate():
		t.Errorf("the second got %v", err)
	default:
	}
	if !statusOf(second, 1).Outbound {
		t.Error("the second lost its connection")
	}
}

// A member that restarts at once, its connections reset by the kernel, is no
// duplicate of itself.
func TestMesh_quickRestarts(t *testing.T) {
	a, urlA := tcpMesh(t, 1, shortTimeouts)
	stalls := testkit.MeasureStalls(t)
	var slowest time.Duration

	for range 20 {
		b, urlB := tcpMesh(t, 2, shortTimeouts)
		a.SetPeers(map[uint64][]string{2: {urlB}})
		start := time.Now()
		b.SetPeers(map[uint64][]string{1: {urlA}})
		testkit.Until(t, "connected", func() bool { return statusOf(b, 1).Outbound })
		slowest = max(slowest, time.Since(start))
		if err := call(t, b, 1, "works", testTimeout); err != nil {
			t.Fatal(err)
		}

		in, out := sessionsWith(b, 1)
		for _, s := range []*session{in, out} { // as the kernel does for a killed process
			if s == nil {
				continue
			}
			s.raw.(interface{ SetLinger(int) error }).SetLinger(0)
			s.raw.Close()
		}
		b.Close()
	}

	t.Logf("the slowest of 20 was connected after %v", slowest)
	if slowest >= 250*time.Millisecond {
		stalls.SkipAfter(t, 20*time.Millisecond)
		t.Errorf("a restart waited %v: half an election timeout is for processes that say nothing", slowest)
	}
}

// Of two processes with the same ID, the one with fewer connected peers exits. In a tie, both do.
func TestMesh_checkDuplicate(t *testing.T) {
	for _, c := range []struct {
		against, with int  // how many peers refuse this process, and how many are connected to it
		fresh         bool // the refusals began just now
		want          bool
	}{
		{against: 1, with: 0, want: true},
		{against: 2, with: 0, want: true},
		{against: 1, with: 1, want: true},
		{against: 1, with: 3, want: false},
		{against: 3, with: 1, want: true},
		{against: 2, with: 0, fresh: true, want: false},
		{against: 0, with: 2, want: false},
	} {
		m := New(Config{Self: 9, ElectionTimeout: time.Second})
		for i := range c.against + c.with {
			p := m.peerLocked(uint64(i + 1))
			switch {
			case i >= c.against:
				p.in = &session{}
			case c.fresh:
				p.duplicateSince = time.Now()
			default:
				p.duplicateSince = time.Now().Add(-11 * time.Second)
			}
		}

		m.checkDuplicate(ErrDuplicate)
		if got := len(m.Duplicate()) == 1; got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
		m.Close()
	}
}
