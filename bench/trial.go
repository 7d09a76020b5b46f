package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// settleTime is how long programs get to finish what a start or a change has begun.
	settleTime = 5 * time.Second
	// maxIdleCPU is the greatest processor time of a system with nothing to do, in seconds per
	// second.
	maxIdleCPU = 0.1
	// idleTimeout bounds the wait for that.
	idleTimeout = 2 * time.Minute
)

// trial is a load with several measures, not only its rate.
type trial struct {
	name     string
	measures []measure
	once     func(context.Context, *bench, *cluster, uint64) ([]float64, error) // one value for each measure; the seed decides keys
}

// runTrials runs loads on the clusters that already run, one after the other, and prints the
// results.
func (b *bench) runTrials(ctx context.Context, loads []trial) error {
	printMeasureHeader()
	running := slices.Clone(b.clusters) // a load may start more
	for _, load := range loads {
		if err := b.runTrial(ctx, load, running); err != nil {
			return err
		}
	}
	return nil
}

// runTrial runs one load in rounds of all systems, and prints its rows.
func (b *bench) runTrial(ctx context.Context, load trial, running []*cluster) error {
	values := map[string][][]float64{} // by system: a list for each measure
	for round := range b.rounds {
		for _, k := range running {
			if err := b.awaitIdle(ctx); err != nil {
				return err
			}
			got, err := load.once(ctx, b, k, uint64(round))
			if err != nil {
				return fmt.Errorf("%s on %s: %w", load.name, k.system, err)
			}

			if values[k.system] == nil {
				values[k.system] = make([][]float64, len(got))
			}
			for i, v := range got {
				values[k.system][i] = append(values[k.system][i], v)
			}
		}
	}

	for i, m := range load.measures {
		column := map[string][]float64{}
		for system, lists := range values {
			column[system] = lists[i]
		}
		m.print(load.name, b.systems, column)
	}
	return nil
}

// atLeader returns a spec with all clients at the leader. Watches are spread over the members.
func (b *bench) atLeader(ctx context.Context, k *cluster, op string, clients int, seed uint64) (loadSpec, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return loadSpec{}, err
	}
	spec := b.spec(k, op, clients)
	spec.Seed = seed
	spec.Endpoints = []string{leader.client}
	spec.Watch.Endpoints = k.endpoints()
	return spec, nil
}

// awaitIdle waits until every system has finished the work that earlier loads left: etcd, for
// example, is busy for a while with leases that no longer exist.
func (b *bench) awaitIdle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()

	for _, k := range b.clusters {
		for busy := !k.stopped; busy; {
			before, err := cpuOfAll(k.pids())
			if err != nil {
				return err
			}
			if err := pause(ctx, time.Second); err != nil {
				return fmt.Errorf("%s does not come to rest: %w", k.system, err)
			}
			after, err := cpuOfAll(k.pids())
			if err != nil {
				return err
			}
			busy = after-before > maxIdleCPU
		}
	}
	return nil
}
