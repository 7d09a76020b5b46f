package undelete

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	seedCounts = map[string]*int{
		"conclave": flag.Int("seeds", 30, "the number of seeds on conclave"),
		"etcd":     flag.Int("etcd-seeds", 5, "the number of seeds on etcd"),
	}
	firstSeed   = flag.Uint64("first-seed", 1, "the seed to start with")
	replaySeed  = flag.Uint64("seed", 0, "run only this seed")
	seedsAtOnce = flag.Int("seeds-at-once", 15, "the number of seeds that run at the same time")
)

// networkDelays has the distances of operators' workstations. A delay gives controllers time to act between two transactions.
var networkDelays = [4]time.Duration{10 * time.Millisecond, 0, 50 * time.Millisecond, 0}

// TestSeeds reverts a namespace after random changes, under all default controllers.
func TestSeeds(t *testing.T) {
	for _, store := range stores {
		var seeds []uint64
		for n := range uint64(*seedCounts[store]) {
			seeds = append(seeds, *firstSeed+n)
		}
		if len(seeds) > 0 && *replaySeed != 0 {
			seeds = []uint64{*replaySeed}
		}

		playSeeds(t, store+"/plain", store, seeds, false)
		playSeeds(t, store+"/encrypted", store, seeds, true)
	}
}

// playSeeds plays the even seeds with encrypted Secrets, or the odd ones without.
func playSeeds(t *testing.T, name, store string, seeds []uint64, encryptSecrets bool) {
	var stories []story
	for _, seed := range seeds {
		if (seed%2 == 0) == encryptSecrets {
			stories = append(stories, randomStory(seed))
		}
	}
	if len(stories) == 0 {
		return
	}

	t.Run(name, func(t *testing.T) {
		p := startPlane(t, store, encryptSecrets)
		for group := range slices.Chunk(stories, *seedsAtOnce) {
			p.playTogether(group)
		}
	})
}

// A story describes the changes of a shop, and how its operator reverts them.
type story struct {
	name    string
	seed    uint64
	prepare func(*shop) // before the target; may be nil
	happen  func(*shop)

	toSnapshot bool
	delay      time.Duration // of the network
}

func randomStory(seed uint64) story {
	happen := func(s *shop) {
		for range 2 + s.random.IntN(4) {
			s.change()
		}

		if s.random.IntN(4) == 0 {
			s.deleteNamespace()
			return
		}
		pick(s, s.deleteWorkload, s.deleteObject)() // otherwise, the revert would often have nothing to do
		s.settle()
	}
	return story{name: fmt.Sprint(seed), seed: seed, happen: happen, toSnapshot: seed%3 == 0, delay: networkDelays[seed/2%4]}
}

// playTogether plays stories at the same time. A restart of the controller manager hides faults, so it happens only
// when each story has either ended or is waiting for it.
func (p *plane) playTogether(stories []story) {
	var running sync.WaitGroup
	defer running.Wait()
	restarted := make(chan struct{})
	defer close(restarted)
	wantsRestart := make(chan bool, len(stories))

	for _, story := range stories {
		running.Go(func() {
			waited := false
			p.t.Run(story.name, func(t *testing.T) {
				p.newShop(t, "shop-"+strings.ToLower(story.name), story.seed).play(story, func() {
					waited = true
					wantsRestart <- true
					<-restarted
				})
			})
			if !waited {
				wantsRestart <- false
			}
		})
	}

	restart := false
	for range stories {
		restart = <-wantsRestart || restart
	}
	if restart {
		p.restartControllers()
	}
}

func (p *plane) newShop(t *testing.T, namespace string, seed uint64) *shop {
	return &shop{cluster: p.in(t), plane: p, namespace: namespace, random: rand.New(rand.NewPCG(seed, 0)), declared: map[id]string{}}
}

// play builds the shop, lets a story happen, and checks the revert.
func (s *shop) play(story story, restartControllers func()) {
	s.buildNeighbor()
	s.build()
	if story.prepare != nil {
		story.prepare(s)
	}
	o := &outcome{shop: s, target: s.now}
	args := s.saveTarget(story.toSnapshot) + s.namespaceFlags()

	s.changeNeighbor()
	story.happen(s)
	o.before = s.now
	o.neighborBefore = s.state(s.neighbor())

	s.plane.nodes.resetFewest(s.namespace)
	o.operate(args, story.delay, restartControllers)
	o.checkReport()
	o.check("after the revert", o.before, func(workload id) int { return s.now.maxUnavailable(workload) })
	o.checkAdvice()

	reverted := s.now
	s.replaceOnePodOfEach()
	o.check("after one more pod was replaced", reverted, func(id) int { return 1 })
}

// saveTarget returns the flag that reverts to the present state.
func (s *shop) saveTarget(toSnapshot bool) string {
	s.t.Log("this is the target")
	if toSnapshot {
		s.run("snapshot save " + s.namespace + ".db")
		return "--to-snapshot " + s.namespace + ".db"
	}
	return fmt.Sprint("--to-rev ", s.revision())
}

// namespaceFlags returns the flags that bring back what was deleted in the shop.
func (s *shop) namespaceFlags() string {
	return " --only-deleted --kube-namespace " + s.namespace + " --prefix /registry/"
}

// operate reverts as an operator who follows the preview: it restarts the controller manager only on advice.
func (o *outcome) operate(args string, delay time.Duration, restartControllers func()) {
	endpoint := o.store.ClientURL
	if delay > 0 {
		endpoint = startProxy(o.t, o.store.ClientAddr(), delay, "").addr
	}
	o.t.Logf("revert %s (network delay: %v)", args, delay)

	o.preview = o.revert(endpoint, "--dry-run "+args)
	if restartAdvice.MatchString(o.preview.text) {
		o.t.Log("restart the controller manager")
		restartControllers()
	}

	// A preview without writes prints no command, but only a real run has the exit code.
	if apply := applyCommand.FindStringSubmatch(o.preview.text); apply != nil {
		args = apply[1]
	}
	o.result = o.revert(endpoint, "--yes "+args)
	o.logResult()
}

func (o *outcome) logResult() {
	r := o.result
	var skipped []string
	for _, key := range slices.Sorted(maps.Keys(r.skipped)) {
		line := fmt.Sprintf("skip %s (%s)", key, r.skipped[key])
		if !slices.Contains(harmless, r.skipped[key]) {
			o.t.Log(line)
		} else if !strings.HasPrefix(key, "/registry/events/") {
			skipped = append(skipped, line)
		}
	}
	o.t.Logf("exit code %d, %d writes, warnings %v", r.exitCode, len(r.listed), slices.Sorted(maps.Keys(r.warnings)))

	o.t.Cleanup(func() {
		if o.t.Failed() {
			o.t.Logf("the output of the revert:\n%s\n%s", strings.Join(slices.Concat(r.listed, skipped), "\n"), r.text)
		}
	})
}
