package bootstraptest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
)

// Place is where the members of one new cluster find each other, such as a discovery service.
type Place struct {
	// Source returns the source of peers for one member's process.
	Source func(t *testing.T) bootstrap.Source
	// Down makes the place unreachable, and Up makes it reachable again with its old data. Both
	// are nil if there is nothing to reach.
	Down, Up func()
}

// Opener makes a place for a new cluster of the peers.
type Opener func(t *testing.T, world World) Place

// Rounds of RunForming, each with a seed of its own.
const Rounds = 20

// RunForming forms many clusters. Hosts start late and in any order, members restart during discovery, the place
// may be unreachable at first, and one member too many starts. Members must either have the same plan, or none.
func RunForming(t *testing.T, open Opener) { runForming(t, open, worldOf) }

// RunFormingAddresses is RunForming for the sources of RunAddresses.
func RunFormingAddresses(t *testing.T, open Opener) {
	runForming(t, open, func(n int) World { return worldOf(n).byAddress() })
}

func runForming(t *testing.T, open Opener, world func(n int) World) {
	t.Run("listedTwice", func(t *testing.T) { listedTwice(t, open, world(2)) })
	for seed := range uint64(Rounds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			form(t, open, world(1+random.IntN(7)), random)
		})
	}
}

func form(t *testing.T, open Opener, world World, random *rand.Rand) {
	place := open(t, world)
	if place.Down != nil && random.IntN(2) == 0 {
		place.Down()
		defer time.AfterFunc(time.Duration(random.IntN(100))*time.Millisecond, place.Up).Stop()
	}

	plans := make([]bootstrap.Plan, len(world.Peers))
	var members sync.WaitGroup
	for _, i := range random.Perm(len(world.Peers)) {
		delayMillis := random.IntN(80)
		restarts := random.IntN(3) == 0
		members.Go(func() {
			self := selfOf(world.Peers[i])
			<-time.After(time.Duration(delayMillis) * time.Millisecond)
			if restarts { // interrupt a first attempt, as a restart of the member would
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(delayMillis)*time.Millisecond)
				_, _ = resolve(ctx, place.Source(t), self, longTimeout)
				cancel()
			}

			plan, err := resolve(t.Context(), place.Source(t), self, longTimeout)
			if err != nil {
				t.Errorf("member %s: %v", self.Name, err)
			}
			plans[i] = plan
		})
	}
	members.Wait()
	if t.Failed() {
		return
	}

	// All members must have the same plan, and each must find its own entry in it.
	for i, plan := range plans {
		if plan.Canonical() != plans[0].Canonical() || plan.ClusterID != plans[0].ClusterID || len(plan.Members) != len(plans) {
			t.Errorf("%s plans %s, %s plans %s", world.Peers[i].Name, plan.Canonical(), world.Peers[0].Name, plans[0].Canonical())
		}
		if plan.Name != world.Peers[i].Name || !slices.Equal(plan.PeerURLs, world.Peers[i].PeerURLs) {
			t.Errorf("%s takes itself for %s at %v", world.Peers[i].Name, plan.Name, plan.PeerURLs)
		}
	}

	// The cluster is full, so one more member must not get a plan.
	extra := bootstrap.Self{Name: "late", PeerURLs: []string{"http://192.0.2.99:2380"}, ClientURLs: []string{"http://127.0.0.1:2379"}}
	plan, err := resolve(t.Context(), place.Source(t), extra, shortTimeout)
	wantRefusal(t, plan, err, bootstrap.ErrRefused, bootstrap.ErrTimeout)
}

// worldOf is a world of n members that are known by their names.
func worldOf(n int) World {
	w := World{Hosts: make(map[string]netip.Addr)}
	for i := range n {
		host := fmt.Sprintf("infra%d.example.com", i)
		w.Peers = append(w.Peers, bootstrap.Peer{Name: fmt.Sprintf("infra%d", i), PeerURLs: []string{"http://" + host + ":2380"}})
		w.Hosts[host] = netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 10)})
	}
	return w
}
