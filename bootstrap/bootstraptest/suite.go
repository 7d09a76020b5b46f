package bootstraptest

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
)

// World is the data that a source under test has.
type World struct {
	// Peers are listed in this order. Each has one URL; its host, if a name,
	// begins with the peer's name.
	Peers []bootstrap.Peer
	// Hosts resolves the names among the peers' hosts.
	Hosts map[string]netip.Addr
	// IPv6 has the second address of dual-stack hosts, and Local the addresses of the host that
	// asks. Only RunOwnHost sets them.
	IPv6  map[string]netip.Addr
	Local []netip.Addr
}

// Maker makes a source with the data of the world. Each case calls it again; it cleans up
// through t. If it rejects the data, the source's Lookup must return that error.
type Maker func(t *testing.T, world World) bootstrap.Source

// token is the cluster token of all cases.
const token = "conformance"

// Run runs the suite.
func Run(t *testing.T, make Maker) { run(t, make, func(w World) World { return w }) }

// RunAddresses runs the suite for a source that can list neither names nor ports, such as A and AAAA
// records. The URL of each peer has its address, and port 2380.
func RunAddresses(t *testing.T, make Maker) {
	run(t, make, World.byAddress)
}

func run(t *testing.T, make Maker, listed func(World) World) {
	world := func() World { return listed(threeMembers()) }
	t.Run("samePlanForAll", func(t *testing.T) { samePlanForAll(t, make, world()) })
	t.Run("orderIsIgnored", func(t *testing.T) { orderIsIgnored(t, make, world()) })
	t.Run("singleMember", func(t *testing.T) { singleMember(t, make, world()) })
	t.Run("ownEntryByAddress", func(t *testing.T) { ownEntryByAddress(t, make, world()) })
	t.Run("lookupRepeats", func(t *testing.T) { lookupRepeats(t, make, world()) })
	t.Run("selfMissing", func(t *testing.T) { selfMissing(t, make, world()) })
	t.Run("portDiffers", func(t *testing.T) { portDiffers(t, make, world()) })
	t.Run("schemeDiffers", func(t *testing.T) { schemeDiffers(t, make, world()) })
	t.Run("ownSpelling", func(t *testing.T) { ownSpelling(t, make, world()) })
	t.Run("unlistedURL", func(t *testing.T) { unlistedURL(t, make, world()) })
	t.Run("ownNameUnresolved", func(t *testing.T) { ownNameUnresolved(t, make, world()) })
	t.Run("emptyList", func(t *testing.T) { emptyList(t, make, world()) })
	t.Run("peerLimit", func(t *testing.T) { peerLimit(t, make, listed(worldOf(bootstrap.MaxPeers+1))) })
	t.Run("contextCanceled", func(t *testing.T) { contextCanceled(t, make, world()) })
}

// threeMembers returns a world of three members whose URLs use host names.
func threeMembers() World {
	return World{
		Peers: []bootstrap.Peer{
			{Name: "infra0", PeerURLs: []string{"http://infra0.example.com:2380"}},
			{Name: "infra1", PeerURLs: []string{"http://infra1.example.com:2380"}},
			{Name: "infra2", PeerURLs: []string{"http://infra2.example.com:2390"}},
		},
		Hosts: map[string]netip.Addr{
			"infra0.example.com": netip.MustParseAddr("192.0.2.10"),
			"infra1.example.com": netip.MustParseAddr("192.0.2.11"),
			"infra2.example.com": netip.MustParseAddr("2001:db8::12"),
		},
	}
}

// byAddress changes the URL of each peer to its address, with port 2380.
func (w World) byAddress() World {
	for i, p := range w.Peers {
		w.Peers[i].PeerURLs = []string{"http://" + netip.AddrPortFrom(w.Hosts[p.Name+".example.com"], 2380).String()}
	}
	return w
}

// selfOf returns the configuration with which an operator would start peer p.
func selfOf(p bootstrap.Peer) bootstrap.Self {
	return bootstrap.Self{Name: p.Name, PeerURLs: slices.Clone(p.PeerURLs), ClientURLs: []string{"http://127.0.0.1:2379"}}
}

// longTimeout is the timeout where a result is expected, long enough for a busy machine. shortTimeout is the timeout where
// Resolve is expected to keep waiting.
const longTimeout, shortTimeout = 30 * time.Second, 300 * time.Millisecond

func resolve(ctx context.Context, src bootstrap.Source, self bootstrap.Self, timeout time.Duration) (bootstrap.Plan, error) {
	return bootstrap.Resolve(ctx, src, self, bootstrap.Options{
		Token: token, Timeout: timeout, Log: zerolog.Nop(),
		Backoff: bootstrap.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond},
	})
}

func mustResolve(t *testing.T, src bootstrap.Source, self bootstrap.Self) bootstrap.Plan {
	t.Helper()
	plan, err := resolve(t.Context(), src, self, longTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

// wantRefusal checks that the source finds no plan, and says so in one line.
func wantRefusal(t *testing.T, plan bootstrap.Plan, err error, sentinels ...error) {
	t.Helper()
	if err == nil {
		t.Fatalf("got a plan: %s", plan)
	}
	if !slices.ContainsFunc(sentinels, func(sentinel error) bool { return errors.Is(err, sentinel) }) {
		t.Errorf("error %q is none of %v", err, sentinels)
	}
	if strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), "--") {
		t.Errorf("error %q is not one line naming a flag", err)
	}
}

func samePlanForAll(t *testing.T, make Maker, world World) {
	src := make(t, world)
	var first bootstrap.Plan
	for i, peer := range world.Peers {
		plan := mustResolve(t, src, selfOf(peer))
		if i == 0 {
			first = plan
		}

		if plan.ClusterID != first.ClusterID || plan.Canonical() != first.Canonical() {
			t.Errorf("%s plans %s, %s plans %s", peer.Name, plan.Canonical(), first.Name, first.Canonical())
		}
		if want := bootstrap.MemberID(peer.PeerURLs, token); plan.Self != want {
			t.Errorf("%s takes itself for %x, want %x", peer.Name, plan.Self, want)
		}
		if plan.Name != peer.Name || !slices.Equal(plan.PeerURLs, peer.PeerURLs) {
			t.Errorf("%s takes itself for %s at %v", peer.Name, plan.Name, plan.PeerURLs)
		}
		if want := selfOf(peer).ClientURLs; !slices.Equal(plan.ClientURLs, want) {
			t.Errorf("%s has client URLs %v, stated were %v", peer.Name, plan.ClientURLs, want)
		}
		if plan.Secure || plan.Token != token || len(plan.Members) != len(world.Peers) {
			t.Errorf("%s plans %+v", peer.Name, plan)
		}
	}
}

func orderIsIgnored(t *testing.T, make Maker, world World) {
	self := selfOf(world.Peers[1])
	original := mustResolve(t, make(t, world), self)
	slices.Reverse(world.Peers)
	if reversed := mustResolve(t, make(t, world), self); !reflect.DeepEqual(original, reversed) {
		t.Errorf("reversed, the plan is %+v, before it was %+v", reversed, original)
	}
}

func singleMember(t *testing.T, make Maker, world World) {
	world.Peers = world.Peers[2:]
	plan := mustResolve(t, make(t, world), selfOf(world.Peers[0]))
	if len(plan.Members) != 1 || plan.Members[0].ID != plan.Self {
		t.Errorf("plan %+v", plan)
	}
}

// ownEntryByAddress: a member that advertises its address where the list has its name, or the
// reverse, is found. It is known to all by the listed URL.
func ownEntryByAddress(t *testing.T, make Maker, world World) {
	self := selfOf(world.Peers[2])
	self.PeerURLs = []string{"http://[2001:db8::12]:2390"}
	if !strings.Contains(world.Peers[2].PeerURLs[0], self.Name) {
		self.PeerURLs = []string{"http://infra2.example.com:2380"}
	}
	plan := mustResolve(t, make(t, world), self)
	if !slices.Equal(plan.PeerURLs, world.Peers[2].PeerURLs) || plan.Name != "infra2" {
		t.Errorf("takes itself for %s at %v", plan.Name, plan.PeerURLs)
	}
}

// lookupRepeats checks that repeated lookups return the same answer, and that it shares no memory with the
// member's configuration or the source.
func lookupRepeats(t *testing.T, make Maker, world World) {
	src := make(t, world)
	self := selfOf(world.Peers[0])

	var answers []bootstrap.Answer
	for range 3 {
		answer, err := src.Lookup(t.Context(), self)
		if err != nil {
			t.Fatal(err)
		}
		answers = append(answers, answer)
	}
	if !reflect.DeepEqual(answers[0], answers[1]) || !reflect.DeepEqual(answers[1], answers[2]) {
		t.Errorf("answers differ: %+v", answers)
	}

	answers[0].Peers[0].Name = "spoilt"
	answers[0].ClientURLs[0] = "spoilt"
	if !reflect.DeepEqual(self, selfOf(world.Peers[0])) {
		t.Errorf("the answer shares memory with what was stated: %+v", self)
	}
	if answer, err := src.Lookup(t.Context(), self); err != nil || !reflect.DeepEqual(answer, answers[1]) {
		t.Errorf("the answer shares memory with the source: %+v, %v", answer, err)
	}
}

func selfMissing(t *testing.T, make Maker, world World) {
	stranger := bootstrap.Self{Name: "infra9", PeerURLs: []string{"http://192.0.2.99:2380"}}
	plan, err := resolve(t.Context(), make(t, world), stranger, shortTimeout)
	wantRefusal(t, plan, err, bootstrap.ErrRefused, bootstrap.ErrTimeout)
}

// portDiffers checks that a member does not match an entry with its host but another port.
func portDiffers(t *testing.T, make Maker, world World) {
	self := selfOf(world.Peers[0])
	self.PeerURLs = []string{"http://infra0.example.com:12380"}
	plan, err := resolve(t.Context(), make(t, world), self, shortTimeout)
	wantRefusal(t, plan, err, bootstrap.ErrRefused, bootstrap.ErrTimeout)
}

func schemeDiffers(t *testing.T, make Maker, world World) {
	self := selfOf(world.Peers[0])
	self.PeerURLs = []string{"https://infra0.example.com:2380"}
	plan, err := resolve(t.Context(), make(t, world), self, longTimeout)
	wantRefusal(t, plan, err, bootstrap.ErrRefused)
}

func contextCanceled(t *testing.T, make Maker, world World) {
	src := make(t, world)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	plan, err := resolve(ctx, src, selfOf(world.Peers[0]), longTimeout)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("plan %s, error %v; want the context's", plan, err)
	}
}
