//go:build linux

package robustness

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/test/external/robustness/rig"
)

var (
	roundsFlag      = flag.Int("rounds", 0, "the number of rounds of each workload; 0 runs the short form")
	firstFlag       = flag.Uint64("first", 0, "the seed of the first round")
	seedsFlag       = flag.String("seeds", "", "run only the rounds with these comma-separated seeds")
	faultsFlag      = flag.String("faults", "", "use only these comma-separated faults")
	concurrencyFlag = flag.Int("at-once", 2, "the number of rounds that run in parallel")
	etcdFlag        = flag.String("etcd", "", "run the rounds on this etcd binary instead of conclave")
	keepFlag        = flag.Bool("keep", false, "also keep the reports of rounds that pass")
	reportsFlag     = flag.String("reports", "", "the directory for the reports of rounds that do not pass (default: the temporary directory)")
)

const (
	// checkFault is the check that every round has.
	checkFault = "fault"
	// injectTimeout bounds a fault and the recovery from it.
	injectTimeout = 3 * time.Minute
	// maxTimeoutPercent is the share of rounds in which a check may time out.
	maxTimeoutPercent = 2
)

// A workload is one kind of round.
type workload struct {
	checks []string // each round must record all of them
	short  []string // the faults of the short form, one round each
	run    func(t *testing.T, r *round)
}

// A round is one run of a workload under one fault.
type round struct {
	seed    uint64
	members int
	fault   rig.Fault
	dir     string // kept unless the round passes

	mu       sync.Mutex
	outcomes map[string]outcome // by check
	totals   map[string]int
}

// shortForm reports whether no flag selects rounds.
func shortForm() bool { return *roundsFlag == 0 && *seedsFlag == "" && *faultsFlag == "" }

// runRounds runs the rounds that the flags select, each as a subtest.
func runRounds(t *testing.T, w workload) {
	rounds, err := planRounds(w)
	if err != nil {
		t.Fatal(err)
	}

	var faults []rig.Fault
	for _, r := range rounds {
		if err := r.fault.Available(); err != nil {
			t.Fatalf("fault %s: %v; select other faults with -faults", r.fault.Name, err)
		}
		faults = append(faults, r.fault)
	}
	if *etcdFlag == "" {
		rig.Build(t, faults...)
	}

	w.checks = append([]string{checkFault}, w.checks...)
	results := newTable(t.Name(), w.checks)
	slots := make(chan struct{}, max(*concurrencyFlag, 1))
	var wg sync.WaitGroup
	for _, r := range rounds {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprintf("%d-%s-%d", r.seed, r.fault.Name, r.members), func(t *testing.T) { r.run(t, w, results) })
		})
	}
	wg.Wait()

	fmt.Print(results)
	if err := results.checkTimeouts(); err != nil {
		t.Error(err)
	}
}

// planRounds uses the faults in turn, so that each gets the same number of rounds.
func planRounds(w workload) ([]*round, error) {
	var names []string
	if shortForm() {
		names = w.short
	} else if *faultsFlag != "" {
		names = strings.Split(*faultsFlag, ",")
	}
	faults, err := selectFaults(names)
	if err != nil {
		return nil, err
	}

	seeds, err := selectSeeds(len(faults))
	if err != nil {
		return nil, err
	}

	var rounds []*round
	for _, seed := range seeds {
		r := &round{seed: seed, fault: faults[seed%uint64(len(faults))], outcomes: map[string]outcome{}}
		sizes := slices.DeleteFunc([]int{1, 3, 3, 5}, func(n int) bool { return n < r.fault.MinMembers })
		r.members = sizes[r.choose(0, len(sizes))]
		if shortForm() {
			r.members = max(3, r.fault.MinMembers)
		}
		rounds = append(rounds, r)
	}
	return rounds, nil
}

// selectFaults returns the named faults, or all if there are no names.
func selectFaults(names []string) ([]rig.Fault, error) {
	known := slices.DeleteFunc(slices.Clone(rig.Faults), func(f rig.Fault) bool { return *etcdFlag != "" && !f.OnEtcd })
	if len(names) == 0 {
		return known, nil
	}
	var knownNames []string
	for _, f := range known {
		knownNames = append(knownNames, f.Name)
	}
	var faults []rig.Fault
	for _, name := range names {
		i := slices.Index(knownNames, name)
		if i < 0 {
			return nil, fmt.Errorf("fault %q is not one of %s", name, strings.Join(knownNames, ","))
		}
		faults = append(faults, known[i])
	}
	return faults, nil
}

// selectSeeds returns one seed for each fault, unless -rounds or -seeds is set.
func selectSeeds(faults int) (seeds []uint64, err error) {
	if *seedsFlag == "" {
		for i := range uint64(cmp.Or(max(*roundsFlag, 0), faults)) {
			seeds = append(seeds, *firstFlag+i)
		}
		return seeds, nil
	}
	for field := range strings.SplitSeq(*seedsFlag, ",") {
		seed, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("-seeds: %w", err)
		}
		seeds = append(seeds, seed)
	}
	return seeds, nil
}

// choose returns a number below n that depends only on the seed. Each decision has its own number.
func (r *round) choose(decision uint64, n int) int {
	return rand.New(rand.NewPCG(r.seed, decision)).IntN(n)
}

func (r *round) run(t *testing.T, w workload, results *table) {
	var err error
	if r.dir, err = os.MkdirTemp(*reportsFlag, fmt.Sprintf("conclave-robustness-%d-", r.seed)); err != nil { //nolint:usetesting // it may outlive the test
		t.Fatal(err)
	}

	// This runs last, when the cluster has stopped, and also after t.Fatal.
	t.Cleanup(func() {
		timedOut := slices.Contains(slices.Collect(maps.Values(r.outcomes)), outcomeTimeout)
		for _, check := range w.checks {
			if r.outcomes[check] == outcomeNotRun && !timedOut && !t.Failed() {
				t.Errorf("%s: the check did not run", check)
			}
		}
		results.add(r, t.Failed())

		if !t.Failed() && !timedOut && !*keepFlag {
			os.RemoveAll(r.dir)
			return
		}
		// Not t.Log, which prints nothing for a timeout without -v.
		fmt.Printf("The report of %s is in %s\nRun the round again, in test/external/robustness:\n  %s\n", t.Name(), r.dir, r.command(t))
	})

	w.run(t, r)
}

// command returns the command that runs this round again.
func (r *round) command(t *testing.T) string {
	test, _, _ := strings.Cut(t.Name(), "/")
	command := fmt.Sprintf("go test -count=1 -v -run '^%s$'", test)
	if !shortForm() {
		command += fmt.Sprintf(" -seeds %d -faults %s", r.seed, r.fault.Name)
	} else if *firstFlag != 0 {
		command += fmt.Sprintf(" -first %d", *firstFlag)
	}
	if *etcdFlag != "" {
		command += fmt.Sprintf(" -etcd %q", *etcdFlag)
	}
	return command
}

// options returns the description of the round's cluster.
func (r *round) options() rig.Options {
	return rig.Options{Members: r.members, Seed: r.seed, Fault: r.fault, Etcd: *etcdFlag, Dir: r.dir}
}

// inject injects the round's fault, waits for the recovery, and records checkFault.
func (r *round) inject(t *testing.T, c *rig.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), injectTimeout)
	defer cancel()
	r.record(t, checkFault, c.Inject(ctx))
}

// record records the result of a check. If a check is recorded several times, the worst result counts.
func (r *round) record(t *testing.T, check string, err error) {
	t.Helper()
	o := outcomeOf(err)
	r.mu.Lock()
	r.outcomes[check] = max(r.outcomes[check], o)
	r.mu.Unlock()
	switch {
	case o == outcomeFailure:
		t.Errorf("%s: %v", check, err)
	case err != nil:
		t.Logf("%s: %v", check, err)
	}
}

// count adds to a total that is printed below the table.
func (r *round) count(name string, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.totals == nil {
		r.totals = map[string]int{}
	}
	r.totals[name] += n
}
