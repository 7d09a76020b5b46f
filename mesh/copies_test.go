package mesh

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func withStarts(starts string) func(*Config) {
	return func(c *Config) { tolerateSlowPings(c); c.Starts = starts }
}

func rejectC(h Hello) error {
	if h.Starts == "o,c" {
		return errors.New("a known copy")
	}
	return nil
}

// awaitRefusal waits until the last error with a peer is a refusal, and returns it.
func awaitRefusal(t *testing.T, m *Mesh, peer uint64) (refused *RefusedError) {
	t.Helper()
	testkit.Until(t, "a refusal", func() bool { return errors.As(statusOf(m, peer).LastError, &refused) })
	return refused
}

func TestMesh_copyIsReported(t *testing.T) {
	var seen atomic.Pointer[Hello]
	a, urlA := tcpMesh(t, 1, func(c *Config) { withStarts("a")(c); c.Copy = func(h Hello) { seen.Store(&h) } })
	original, _ := tcpMesh(t, 2, withStarts("o"))
	original.SetPeers(map[uint64][]string{1: {urlA}})
	testkit.Until(t, "both know the other's starts", func() bool { return statusOf(a, 2).Starts == "o" && statusOf(original, 1).Starts == "a" })

	a.SetPeers(map[uint64][]string{3: {urlA}})
	if awaitRefusal(t, a, 3); seen.Load() != nil {
		t.Errorf("a member that reached itself reported %+v", seen.Load())
	}
	for id, peer := range map[uint64]uint64{2: 1, 1: 3} {
		copied, _ := tcpMesh(t, id, withStarts("o,c"))
		copied.SetPeers(map[uint64][]string{peer: {urlA}})
		testkit.Until(t, "the copy is reported", func() bool {
			h := seen.Load()
			return h != nil && h.From == id && h.Starts == "o,c"
		})
		copied.Close()
	}
}

func TestMesh_rejectedLosesItsSessions(t *testing.T) {
	var rejects atomic.Bool
	a, urlA := tcpMesh(t, 1, func(c *Config) {
		c.Times.Ping = 10 * time.Millisecond
		c.Rejected = func(h Hello) error {
			if !rejects.Load() {
				return nil
			}
			return rejectC(h)
		}
	})

	copied, urlCopy := tcpMesh(t, 2, withStarts("o,c"))
	a.SetPeers(map[uint64][]string{2: {urlCopy}})
	copied.SetPeers(map[uint64][]string{1: {urlA}})
	awaitConnected(t, a, 2)

	rejects.Store(true)
	if r := awaitRefusal(t, copied, 1); !r.ByPeer || !r.Passing() || !errors.Is(r, ErrDuplicate) || r.Text != "a known copy" {
		t.Errorf("the copy got %+v", r)
	}
	testkit.Until(t, "no session is left", func() bool { return !a.Peer(2).Connected() })
}

func TestMesh_rejectedPeerIsIgnored(t *testing.T) {
	a, _ := tcpMesh(t, 1, func(c *Config) { c.Rejected = rejectC })
	copied, urlCopy := tcpMesh(t, 2, withStarts("o,c"))
	copied.KnowRemoved(func(uint64) bool { return true })
	a.SetPeers(map[uint64][]string{2: {urlCopy}})
	if r := awaitRefusal(t, a, 2); r.ByPeer || errors.Is(r, ErrRemoved) {
		t.Errorf("the copy's refusal counts: %v", r)
	}
}

func TestMesh_removalAtAddedAddress(t *testing.T) {
	other, url := tcpMesh(t, 2, nil)
	other.KnowRemoved(func(uint64) bool { return true })
	for _, c := range []struct {
		named []string
		want  bool
	}{{nil, false}, {[]string{url}, true}, {[]string{strings.Replace(url, "http", "https", 1)}, true}} {
		a, _ := tcpMesh(t, 1, func(c *Config) { c.Addresses = func(uint64, []string) []string { return []string{url} } })
		a.SetPeers(map[uint64][]string{2: c.named})
		if r := awaitRefusal(t, a, 2); errors.Is(r, ErrRemoved) != c.want || r.Passing() == c.want {
			t.Errorf("named %v: %+v", c.named, r)
		}
	}
}

func TestMesh_duplicateAtAddedAddress(t *testing.T) {
	var refusals atomic.Int32
	_, refusing := tcpMesh(t, 2, func(c *Config) {
		c.Rejected = func(h Hello) error { refusals.Add(1); return rejectC(h) }
	})
	_, denying := tcpMesh(t, 2, func(c *Config) { c.Admit = func(Hello) error { return errors.New("no") } })
	adding := func(added string) *Mesh {
		m, _ := tcpMesh(t, 1, func(c *Config) {
			withStarts("o,c")(c)
			c.Times.Duplicate = time.Nanosecond
			c.Addresses = func(_ uint64, urls []string) []string { return append(urls, added) }
		})
		return m
	}

	m := adding(refusing)
	m.SetPeers(map[uint64][]string{2: nil})
	testkit.Until(t, "several refusals", func() bool { return refusals.Load() >= 3 })
	if len(m.Duplicate()) > 0 {
		t.Error("refusals at an added address count")
	}
	m.Close()

	m = adding(denying)
	m.SetPeers(map[uint64][]string{2: {refusing}})
	var since [2]time.Time
	for i := range since {
		testkit.Until(t, "Duplicate yields", func() bool { return len(m.Duplicate()) > 0 })
		p := m.Peer(2)
		p.mu.Lock()
		since[i] = p.duplicateSince
		p.mu.Unlock()
		<-m.Duplicate()
	}
	if since[0].IsZero() || !since[0].Equal(since[1]) {
		t.Errorf("a refusal at an added address reset the timer: %v", since)
	}
}
