//go:build linux

package damage_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/conclave-kv/conclave/test/diskdamage"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	faults      = flag.Int("faults", 0, "run cases until this many faults are injected, instead of -seeds")
	first       = flag.Uint64("first", 1, "seed of the first case of -faults")
	seeds       = flag.String("seeds", "1,2,3", "the cases to run; only the first with -short")
	concurrency = flag.Int("at-once", 5, "cases that run at the same time")
	etcd        = flag.String("etcd", "", "damage the state files of this etcd binary, and only count the outcomes")
	timeout     = flag.Duration("step-timeout", 40*time.Second, "time limit for anything that must happen")
	keep        = flag.Bool("keep", false, "keep the files and logs of failed cases, and of all cases of -seeds")
)

func plans(t *testing.T) (all []plan) {
	for seed, n := *first, 0; n < *faults; seed++ {
		all = append(all, newPlan(seed, *etcd != ""))
		n += len(all[len(all)-1].faults)
	}
	if *faults > 0 {
		return all
	}

	for text := range strings.SplitSeq(*seeds, ",") {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("-seeds: %v", err)
		}
		all = append(all, newPlan(seed, *etcd != ""))
	}

	if testing.Short() {
		return all[:1]
	}
	return all
}

func program(t *testing.T) string {
	if *etcd != "" {
		return *etcd
	}
	return testproc.Binary(t)
}

func TestCampaign(t *testing.T) {
	binary := program(t)
	byLane := map[int][]plan{}
	for _, p := range plans(t) {
		byLane[laneOf(p.seed)] = append(byLane[laneOf(p.seed)], p)
	}

	var (
		workers sync.WaitGroup
		mu      sync.Mutex
		results []result
		slots   = make(chan struct{}, *concurrency)
	)

	for _, lane := range byLane {
		dir := t.TempDir()
		workers.Go(func() {
			var cluster *template
			var err error
			for range 3 { // an election fails the requests that prepare it
				must(os.RemoveAll(dir))
				must(os.Mkdir(dir, 0o700))
				if err = catch(func() { cluster = newTemplate(t.Context(), lane[0].variant, binary, dir) }); err == nil {
					break
				}
			}
			if err != nil {
				t.Errorf("prepare %+v: %v", lane[0].variant, err)
				return
			}

			for _, p := range lane {
				slots <- struct{}{}
				start := time.Now()
				r := cluster.run(t.Context(), p)
				<-slots
				report(t, r, dir, time.Since(start))
				mu.Lock()
				results = append(results, r)
				mu.Unlock()
			}
		})
	}

	workers.Wait()
	t.Logf("%d cases\n%s", len(results), counts(results))
}

func report(t *testing.T, r result, dir string, took time.Duration) {
	text := fmt.Sprintf("%q in %.1fs: %v%s", r.outcomes, took.Seconds(), r.plan, r.detail)
	if *keep && (r.failed() || *faults == 0) {
		kept := mustValue(os.MkdirTemp("", fmt.Sprint("damage-", r.seed, "-"))) //nolint:usetesting // the files must outlive the test
		must(mustValue(diskdamage.ReadImage(dir)).Write(kept))
		text += "\n  files: " + kept
	}
	// With -etcd, outcomes are only counted, unless the case itself is broken.
	if r.failed() && (!r.etcd || r.outcomes[0] == outcomeTestError) {
		t.Error(text)
	} else {
		t.Log(text)
	}
}

// counts returns a table of the faults by their properties and their outcomes.
func counts(results []result) string {
	table := map[string]map[string]int{}
	columns := map[string]bool{}
	for _, r := range results {
		for i, f := range r.faults {
			columns[r.outcomes[i]] = true
			for _, row := range []string{"all", "fault: " + f.Kind, "file: " + f.File, "state: " + r.state, "victims: " + r.victims, fmt.Sprint("aimed: ", f.Aimed)} {
				if f.Class == segment && strings.HasPrefix(row, "file: ") {
					row = "file: " + segment
				}
				if table[row] == nil {
					table[row] = map[string]int{}
				}
				table[row][r.outcomes[i]]++
				table[row]["faults"]++
			}
		}
	}

	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	names := append([]string{"faults"}, slices.Sorted(maps.Keys(columns))...)
	fmt.Fprintln(w, "\t"+strings.Join(names, "\t"))

	for _, row := range slices.Sorted(maps.Keys(table)) {
		fmt.Fprint(w, row)
		for _, name := range names {
			fmt.Fprint(w, "\t", table[row][name])
		}
		fmt.Fprintln(w)
	}

	w.Flush()
	return text.String()
}
