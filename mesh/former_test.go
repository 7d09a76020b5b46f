package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A removed member learns of its removal, and tries again rarely.
func TestMesh_removedPeerIsNotified(t *testing.T) {
	t.Parallel()
	a, urlA := tcpMesh(t, 1, nil)
	b, urlB := tcpPeer(t, 2, urlA)
	a.SetPeers(map[uint64][]string{2: {urlB}})
	awaitConnected(t, a, 2)

	var dials atomic.Int32
	var lastDial atomic.Int64
	removed, _ := tcpMesh(t, 3, func(c *Config) {
		c.Times = Times{Backoff: time.Millisecond, Removed: 400 * time.Millisecond}
		c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			lastDial.Store(time.Now().UnixNano())
			dials.Add(1)
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		}
	})

	a.KnowRemoved(func(id uint64) bool { return id == 3 })
	start := time.Now()
	removed.SetPeers(map[uint64][]string{1: {urlA}})
	testkit.Until(t, "the peer is notified", func() bool { return errors.Is(statusOf(removed, 1).LastError, ErrRemoved) })
	err := statusOf(removed, 1).LastError
	var refused *RefusedError
	if !errors.As(err, &refused) || !refused.ByPeer || !strings.Contains(err.Error(), "member 3 was removed from the cluster") {
		t.Errorf("got %v", err)
	}

	testkit.Until(t, "three dials", func() bool { return dials.Load() >= 3 })
	if took := time.Unix(0, lastDial.Load()).Sub(start); took < 400*time.Millisecond {
		t.Errorf("three dials within %v", took)
	}

	if p := statusOf(a, 3); p.ID != 0 {
		t.Errorf("the removed member is a peer: %+v", p)
	}
	if !statusOf(b, 1).Outbound {
		t.Error("another member was refused")
	}
}

// tcpPeer is a mesh that dials one other.
func tcpPeer(t *testing.T, id uint64, other string) (*Mesh, string) {
	t.Helper()
	m, url := tcpMesh(t, id, func(c *Config) { c.Times = Times{Backoff: 10 * time.Millisecond} })
	m.SetPeers(map[uint64][]string{1: {other}})
	return m, url
}

// The list of removed members may arrive after one of them has connected.
func TestMesh_removedAfterConnecting(t *testing.T) {
	a, urlA := tcpMesh(t, 1, func(c *Config) { c.Times = Times{Grace: 50 * time.Millisecond} })
	b, _ := tcpPeer(t, 2, urlA)
	testkit.Until(t, "connected", func() bool { return statusOf(b, 1).Outbound })
	a.KnowRemoved(func(id uint64) bool { return id == 2 })
	testkit.Until(t, "the peer is notified", func() bool { return errors.Is(statusOf(b, 1).LastError, ErrRemoved) })
}

// A removed member keeps its connections only for a grace period, so that its last messages can arrive.
func TestMesh_removedPeerHasAGrace(t *testing.T) {
	const grace = 400 * time.Millisecond
	a, urlA := tcpMesh(t, 1, func(c *Config) { c.Times = Times{Grace: grace} })
	b, urlB := tcpPeer(t, 2, urlA)
	var removed atomic.Bool
	a.KnowRemoved(func(uint64) bool { return removed.Load() })
	a.SetPeers(map[uint64][]string{2: {urlB}})
	awaitConnected(t, a, 2)

	start := time.Now()
	removed.Store(true)
	a.SetPeers(nil)
	if err := call(t, a, 2, "you are removed", testTimeout); err != nil && time.Since(start) < grace {
		t.Errorf("the last message: %v", err)
	}

	testkit.Until(t, "forgotten", func() bool { return len(a.Peers()) == 0 })
	if took := time.Since(start); took < grace {
		t.Errorf("forgotten after %v", took)
	}

	testkit.Until(t, "new hellos are refused", func() bool { return errors.Is(statusOf(b, 1).LastError, ErrRemoved) })
	if len(a.Peers()) != 0 {
		t.Error("the removed member is a peer again")
	}
}

// A member that is dropped from the peers but was not removed keeps its connection, and may reconnect. It may
// be a leader whose addition this member has not applied yet.
func TestMesh_laterPeerIsAdmitted(t *testing.T) {
	a, urlA := tcpMesh(t, 1, func(c *Config) { c.Times = Times{Grace: time.Millisecond} })
	b, urlB := tcpPeer(t, 2, urlA)
	a.KnowRemoved(func(id uint64) bool { return id == 3 })
	a.SetPeers(map[uint64][]string{2: {urlB}})
	awaitConnected(t, a, 2)
	awaitConnected(t, b, 1)

	in, out := sessionsWith(a, 2)
	a.SetPeers(nil)
	time.Sleep(20 * time.Millisecond) // more than the grace of a removed member
	if now, _ := sessionsWith(a, 2); now != in {
		t.Error("its connection was closed")
	}

	in.close(errors.New("lost"))
	out.close(errors.New("lost"))
	<-out.detached
	testkit.Until(t, "connected again", func() bool {
		now, _ := sessionsWith(a, 2)
		theirs := statusOf(b, 1)
		return now != nil && now != in && theirs.Outbound && !theirs.Inbound
	})

	if err := call(t, b, 1, "I lead", testTimeout); err != nil {
		t.Error(err)
	}
	if _, out := sessionsWith(a, 2); out != nil {
		t.Error("the former peer is still dialed")
	}

	a.SetPeers(map[uint64][]string{2: {urlB}})
	awaitConnected(t, a, 2)
}

// A member that missed the addition of another one may learn of it only when that one connects.
func TestMesh_unknownMemberIsAccepted(t *testing.T) {
	a, urlA := tcpMesh(t, 1, nil)
	a.KnowRemoved(func(uint64) bool { return false })
	a.SetPeers(nil)
	b, _ := tcpPeer(t, 2, urlA)
	testkit.Until(t, "connected", func() bool { return statusOf(b, 1).Outbound })
	if err := call(t, b, 1, "I lead", testTimeout); err != nil {
		t.Error(err)
	}
	if err := call(t, a, 2, "good", testTimeout); err != nil {
		t.Error(err)
	}
}

// A peer whose certificate names an unknown member is accepted as soon as it is in the member table.
func TestMesh_notYetAMember(t *testing.T) {
	ca := newTestCA(t)
	var added atomic.Bool
	_, url := tcpMesh(t, 2, func(c *Config) {
		ca.withTLS(t, 2, time.Hour)(c)
		c.Refusal = func(tls.ConnectionState) error {
			if !added.Load() {
				return fmt.Errorf("add it first: %w", ErrNotMember)
			}
			return nil
		}
	})

	a, _ := tcpMesh(t, 1, func(c *Config) {
		ca.withTLS(t, 1, time.Hour)(c)
		c.Times.Removed = time.Hour // it must not wait as a removed member does
	})

	a.SetPeers(map[uint64][]string{2: {https(url)}})
	testkit.Until(t, "refused", func() bool { return errors.Is(statusOf(a, 2).LastError, ErrNotMember) })
	var refused *RefusedError
	if errors.As(statusOf(a, 2).LastError, &refused); !refused.Passing() {
		t.Error("the refusal is reported as permanent")
	}

	added.Store(true)
	testkit.Until(t, "let in", func() bool { return statusOf(a, 2).Outbound })
}
