package bootstraptest

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
)

// RunOwnHost runs the cases for a source that finds its host by World.Local, without flags. Some
// hosts have a second address in World.IPv6.
func RunOwnHost(t *testing.T, newSource Maker) {
	const first, second = "192.0.2.11", "2001:db8::11"
	for name, c := range map[string]struct {
		listed, local string
		found         bool
	}{
		"oneAddress":    {first, "127.0.0.1 198.51.100.1 " + first, true},
		"bothFamilies":  {first, second + " " + first, true},
		"notListed":     {first, "198.51.100.1", false},
		"onlyLoopback":  {"127.0.0.1", "127.0.0.1 198.51.100.1", false},
		"noAddressHere": {first, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			world := worldOf(3)
			world.Hosts["infra1.example.com"] = netip.MustParseAddr(c.listed)
			world.IPv6 = map[string]netip.Addr{"infra1.example.com": netip.MustParseAddr(second)}
			for text := range strings.FieldsSeq(c.local) {
				world.Local = append(world.Local, netip.MustParseAddr(text))
			}

			if !c.found {
				plan, err := resolve(t.Context(), newSource(t, world), bootstrap.Self{}, shortTimeout)
				wantRefusal(t, plan, err, bootstrap.ErrTimeout)
				return
			}

			plan := mustResolve(t, newSource(t, world), bootstrap.Self{})
			own := []string{"http://infra1.example.com:2380", "http://" + first + ":2380"}
			if len(plan.PeerURLs) != 1 || !slices.Contains(own, plan.PeerURLs[0]) || plan.Name == "" || len(plan.ClientURLs) == 0 {
				t.Errorf("plan %+v", plan)
			}
		})
	}
}

// ownSpelling: letter case and a final dot in the member's own URL do not change the plan.
func ownSpelling(t *testing.T, newSource Maker, world World) {
	src := newSource(t, world)
	self := selfOf(world.Peers[0])
	want := mustResolve(t, src, self)
	self.PeerURLs = []string{"http://INFRA0.Example.com.:2380"}
	if got := mustResolve(t, src, self); got.Canonical() != want.Canonical() || got.Self != want.Self {
		t.Errorf("plan %+v, want %+v", got, want)
	}
}

// unlistedURL: a member cannot advertise a URL that the others do not know.
func unlistedURL(t *testing.T, newSource Maker, world World) {
	self := selfOf(world.Peers[0])
	self.PeerURLs = append(self.PeerURLs, "http://infra0.example.com:7001")
	plan, err := resolve(t.Context(), newSource(t, world), self, longTimeout)
	wantRefusal(t, plan, err, bootstrap.ErrRefused)
}

// ownNameUnresolved: a name that does not resolve may be published later.
func ownNameUnresolved(t *testing.T, newSource Maker, world World) {
	self := selfOf(world.Peers[0])
	self.PeerURLs = []string{"http://late.example.com:2380"}
	plan, err := resolve(t.Context(), newSource(t, world), self, shortTimeout)
	wantRefusal(t, plan, err, bootstrap.ErrTimeout)
}

// emptyList: a member that finds nobody does not form a cluster alone.
func emptyList(t *testing.T, newSource Maker, world World) {
	self := selfOf(world.Peers[0])
	world.Peers = nil
	plan, err := resolve(t.Context(), newSource(t, world), self, shortTimeout)
	wantRefusal(t, plan, err, bootstrap.ErrRefused, bootstrap.ErrTimeout)
}

// peerLimit: a list may have MaxPeers entries. A longer one is an error, and is never truncated.
func peerLimit(t *testing.T, newSource Maker, world World) {
	self := selfOf(world.Peers[0])
	_, err := newSource(t, world).Lookup(t.Context(), self)
	if err == nil || !strings.Contains(err.Error(), "the maximum is 64") {
		t.Errorf("%d peers: %v", len(world.Peers), err)
	}
	world.Peers = world.Peers[:bootstrap.MaxPeers]
	if plan := mustResolve(t, newSource(t, world), self); len(plan.Members) != bootstrap.MaxPeers {
		t.Errorf("%d members", len(plan.Members))
	}
}

// listedTwice: two spellings of one URL are refused or merged, and never become two members.
func listedTwice(t *testing.T, open Opener, world World) {
	scheme, address, _ := strings.Cut(world.Peers[0].PeerURLs[0], "://")
	world.Peers[1].PeerURLs = []string{scheme + "://" + strings.ToUpper(address)}
	if world.Peers[1].PeerURLs[0] == world.Peers[0].PeerURLs[0] { // the host is an IP address, which has no uppercase spelling
		world.Hosts["infra1.example.com"] = world.Hosts["infra0.example.com"]
	}

	place := open(t, world)
	var members sync.WaitGroup
	for _, p := range world.Peers {
		members.Go(func() {
			plan, err := resolve(t.Context(), place.Source(t), selfOf(p), longTimeout)
			if !errors.Is(err, bootstrap.ErrRefused) && len(plan.Members) != 1 {
				t.Errorf("%s: plan %s, error %v", p.Name, plan, err)
			}
		})
	}
	members.Wait()
}
