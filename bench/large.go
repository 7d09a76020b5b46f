package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// defaultQuota is the quota of both systems without a flag, in bytes.
const defaultQuota = 2 << 30

// largeStep is one thing that happens to a cluster with a large state.
type largeStep struct {
	name     string
	run      func(*bench, context.Context, *cluster) ([]float64, error) // one value for each measure
	measures []measure
}

var (
	measureSeconds = measure{name: "s", digits: 1}
	measureFile    = measure{name: "state file GB", digits: 2}
	measureMemory  = measure{name: "private MiB of a member"}
)

// fillStep comes first, whatever -loads chooses.
var fillStep = largeStep{"fill", (*bench).fillLarge, []measure{measureSeconds, {name: "keys/s"}, measureFile, measureMemory}}

// largeSteps are in their order: the state has all its history until the compaction.
var largeSteps = []largeStep{
	{"put-1000", (*bench).compareRates, []measure{{name: "puts/s"}, {name: "÷ those with few keys", digits: 2}}},
	{"quiet", (*bench).quietLarge, clientMeasures[1:]},
	{"list", (*bench).listLarge, []measure{{name: "ms for 500 keys", digits: 1}}},
	{"restart", (*bench).restartLarge, []measure{measureSeconds, measureMemory}},
	{"snapshot", (*bench).snapshotLarge, clientMeasures},
	{"install", (*bench).installLarge, clientMeasures},
	{"compaction", (*bench).compactLarge, withClientMeasures(measure{name: "private MiB before"}, measure{name: "private MiB at the peak"})},
	{"defrag", (*bench).defragmentLarge, withClientMeasures(measureFile)},
}

// taskSteps run only if -loads names them, and -systems does not name etcd. restore needs backup.
var taskSteps = []largeStep{
	{"status", commandStep("status"), clientMeasures},
	{"doctor", commandStep("doctor"), clientMeasures},
	{"console", (*bench).browseLarge, clientMeasures},
	{"scrub", (*bench).scrubLarge, clientMeasures},
	{"revert", (*bench).revertLarge, clientMeasures},
	{"backup", (*bench).backUpLarge, clientMeasures},
	{"restore", (*bench).restoreLarge, []measure{{name: "s for the command", digits: 1}, {name: "s for the start", digits: 1}}},
}

func largeOptions(args []string) (options, error) {
	o, err := parseOptions("large", defaults{systems: systemsWithLeader, rounds: 5, duration: 2 * time.Second, keys: 1_000_000, more: func(set *flag.FlagSet, o *options) {
		set.IntVar(&o.value, "value-size", 256, "the same as -value")
		set.IntVar(&o.members, "members", members, "members of each cluster")
		set.IntVar(&o.versions, "versions", 1, "how often each key is written to fill a cluster: all but the last are history")
		set.IntVar(&o.quota, "quota", 0, "quota of each member in GiB (default: twice the size of the keys)")
		set.IntVar(&o.memory, "memory", 0, "memory of each member and command in MiB, with the page cache; needs root (default: no limit)")
		set.IntVar(&o.namespaces, "namespaces", 0, "spread the keys of each transaction over this many namespaces, and list one namespace at a time")
		set.BoolVar(&o.pods, "pods", false, "values are pods of Kubernetes, and are written in no order of their keys")
		set.BoolVar(&o.compress, "compress", false, "conclave gets --compress-values")
		set.BoolVar(&o.cold, "cold", false, "each step begins with the members at rest, and their files out of the page cache as far as they are not mapped")
	}}, args)

	switch {
	case err != nil:
	case o.quota < 0:
		err = fmt.Errorf("-quota %d: use 1 or more", o.quota)
	case o.memory < 0:
		err = fmt.Errorf("-memory %d: use 1 or more", o.memory)
	case o.namespaces < 0 || o.namespaces > o.keys || (o.namespaces > 0 && o.pods):
		err = fmt.Errorf("-namespaces %d: use 1 to %d, without -pods", o.namespaces, o.keys)
	case o.pods:
		o.value = len(recordedPod)
	}
	return o, err
}

// runLarge measures what a large state costs.
func runLarge(ctx context.Context, args []string) error {
	o, err := largeOptions(args)
	if err != nil {
		return err
	}

	known := largeSteps
	if o.loads != "" && !slices.Contains(o.systems, etcdSystem) {
		known = slices.Concat(largeSteps, taskSteps)
	}
	chosen, err := choose(o.loads, known, func(s largeStep) string { return s.name })
	if err != nil {
		return err
	}
	steps := append([]largeStep{fillStep}, chosen...)

	return withBench(ctx, o, func(ctx context.Context, b *bench) error {
		results := largeResults{}
		defer results.print(b.systems, steps) // a system that fails has come this far
		for range b.rounds {
			for _, system := range b.systems {
				if err := b.largeOnce(ctx, system, steps, results); err != nil {
					return fmt.Errorf("%s: %w", system, err)
				}
			}
		}
		return nil
	})
}

// largeOnce takes a new cluster through the steps. It prints each figure at once, because a large
// state takes long.
func (b *bench) largeOnce(ctx context.Context, system string, steps []largeStep, results largeResults) (err error) {
	k, err := b.startCluster(ctx, system, b.largeFlags(system)...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.discard()) }()

	for _, s := range steps {
		if err := errors.Join(b.awaitIdleIfCold(ctx, k), b.dropPageCache(k)); err != nil {
			return err
		}
		values, err := s.run(b, ctx, k)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}

		fmt.Printf("%s %s, %s:", time.Now().Format(time.TimeOnly), system, s.name)
		for i, m := range s.measures {
			results.add(s, m, system, values[i])
			fmt.Printf("  %.*f %s", m.digits, values[i], m.name)
		}
		fmt.Println()
	}
	return nil
}

// awaitIdleIfCold waits until the members are nearly idle, if -cold says so. After a start they check their
// pages. With a small state that is over at once, and with a large one it would slow the next steps.
func (b *bench) awaitIdleIfCold(ctx context.Context, k *cluster) error {
	const look, idle = 6 * time.Second, 0.1 // the check begins 5 s after a start; processors
	if !b.cold {
		return nil
	}
	before, err := cpuOfAll(k.pids())
	for began := time.Now(); err == nil && time.Since(began) < startTimeout; {
		var now float64
		if err = pause(ctx, look); err == nil {
			now, err = cpuOfAll(k.pids())
		}
		if now-before < idle*look.Seconds() {
			return err
		}
		before = now
	}
	return cmp.Or(err, fmt.Errorf("the members are not at rest after %v", startTimeout))
}

// dropPageCache takes a cluster's files out of the page cache, if -cold says so. Otherwise a small state is in
// the cache and a large one may not be, and their times cannot be compared.
func (b *bench) dropPageCache(k *cluster) error {
	if !b.cold {
		return nil
	}
	return filepath.WalkDir(k.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var file *os.File
			if file, err = os.Open(path); err == nil {
				err = errors.Join(uncache(file), file.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // a member has removed it meanwhile
			return nil
		}
		return err
	})
}

// discard stops the cluster and removes its files, because the next one may need the room.
func (k *cluster) discard() error {
	k.stop()
	return os.RemoveAll(k.dir)
}

// largeFlags returns the flags that let a cluster hold the keys: without -quota, its quota is twice their size.
func (o options) largeFlags(system string) (flags []string) {
	const beside = 100 // bytes of a record beside its value
	need := 2*int64(o.keys)*int64(o.versions)*int64(o.value+beside) + defaultQuota/2
	if quota := cmp.Or(int64(o.quota)<<30, max(need, defaultQuota)); quota != defaultQuota {
		flags = append(flags, "--quota-backend-bytes", strconv.FormatInt(quota, 10))
	}
	if o.compress && system != etcdSystem {
		flags = append(flags, "--compress-values")
	}
	return flags
}

// largeResults are the values of all rounds: by the names of step and measure, then by system.
type largeResults map[[2]string]map[string][]float64

func (r largeResults) add(s largeStep, m measure, system string, value float64) {
	row := [2]string{s.name, m.name}
	if r[row] == nil {
		r[row] = map[string][]float64{}
	}
	r[row][system] = append(r[row][system], value)
}

func (r largeResults) print(systems []string, steps []largeStep) {
	fmt.Println()
	printMeasureHeader()
	for _, s := range steps {
		for _, m := range s.measures {
			m.print(s.name, systems, r[[2]string{s.name, m.name}])
		}
	}
}
