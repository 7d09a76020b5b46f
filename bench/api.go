package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// apiConns is the greatest number of connections of one row.
const apiConns = 6

// apiCluster is a cluster that serves all rows of bench api.
type apiCluster struct {
	*cluster
	*bench
	lastLeader       *member            // the last known leader
	filledAt         int64              // first revision of the keys that reset wrote
	idle             cost               // per second without requests
	leases           []clientv3.LeaseID // of the current fixture
	keepAliveClients []*clientv3.Client // keep those leases alive
	authEnabled      bool               // authentication is enabled
	results          map[string][]cost  // by row: each round
}

// cost is the result of one row, per request or per idle second.
type cost struct {
	latency float64 // mean, milliseconds
	cpu     float64 // of all members, milliseconds
	written float64 // by all members to disk, bytes
}

// runAPI measures every row on one cluster of each system, in rounds.
func runAPI(ctx context.Context, args []string) error {
	o, err := parseOptions("api", defaults{systems: systemsWithLeader, rounds: 5, duration: renewalPeriod, keys: 30_000, more: func(set *flag.FlagSet, o *options) {
		set.StringVar(&o.loads, "rows", "", "rows to measure, comma separated (default: all); the same as -loads")
		set.DurationVar(&o.deferred, "deferred", 1500*time.Millisecond, "time after a row's last write in which the members' work counts for that row")
		set.Lookup("duration").Usage = "measured time of a row without requests"
	}}, args)
	if err != nil {
		return err
	}
	if o.mtls || o.mtlsOnly != "" {
		return errors.New("api does not take -mtls or -mtls-only; use go run ./bench run")
	}
	if o.keys < minKeys {
		return fmt.Errorf("-keys %d: use %d or more", o.keys, minKeys)
	}

	rows, err := choose(o.loads, apiRows, func(r apiRow) string { return r.name })
	if err != nil {
		return err
	}
	// Rows depend on their order, and on the idle cost, which the first row measures.
	rows = slices.DeleteFunc(slices.Clone(apiRows), func(r apiRow) bool {
		return r.name != idleRow && !slices.ContainsFunc(rows, func(chosen apiRow) bool { return chosen.name == r.name })
	})

	return withBench(ctx, o, func(ctx context.Context, b *bench) error {
		b.killAtStop = true
		if err := b.startAll(ctx); err != nil {
			return err
		}

		var all apiClusters
		results := map[string]map[string][]cost{}
		for _, k := range b.clusters {
			results[k.system] = map[string][]cost{}
			all = append(all, &apiCluster{cluster: k, bench: b, results: results[k.system]})
		}
		if err := all.forEachParallel(ctx, (*apiCluster).addUsers); err != nil {
			return err
		}

		for round := range b.rounds {
			began := time.Now()
			if err := all.round(ctx, rows); err != nil {
				return err
			}
			fmt.Fprintf(os.Stderr, "round %d took %.0f s\n", round+1, time.Since(began).Seconds())
			slices.Reverse(all) // one system's deferred work runs during the next system's turn
		}

		fmt.Print(apiTable(rows, b.systems, results))
		return nil
	})
}

// apiClusters has one cluster of each system, in the order of their turns.
type apiClusters []*apiCluster

// forEachParallel runs a step that is not measured on all clusters at once.
func (all apiClusters) forEachParallel(ctx context.Context, step func(*apiCluster, context.Context) error) error {
	return inParallel(len(all), func(i int) error {
		if err := step(all[i], ctx); err != nil {
			return fmt.Errorf("prepare %s: %w", all[i].system, err)
		}
		return nil
	})
}

func inParallel(n int, do func(int) error) error {
	errs := make([]error, n)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { errs[i] = do(i) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// round measures each row once. Consecutive rows with the same fixture share it.
func (all apiClusters) round(ctx context.Context, rows []apiRow) error {
	if err := all.forEachParallel(ctx, (*apiCluster).reset); err != nil {
		return err
	}
	for i, row := range rows {
		if i == 0 || row.needs != rows[i-1].needs {
			if err := all.forEachParallel(ctx, func(k *apiCluster, ctx context.Context) error { return k.setFixture(ctx, row.needs) }); err != nil {
				return err
			}
			if err := pause(ctx, all[0].deferred); err != nil {
				return err
			}
		}
		if err := all.measure(ctx, row); err != nil {
			return fmt.Errorf("row %s: %w", row.name, err)
		}
	}
	return all.forEachParallel(ctx, func(k *apiCluster, ctx context.Context) error { return k.setFixture(ctx, fixture{}) })
}

// measure sends a row's requests to each system in turn. It charges the row with all that the members
// do until their deferred work is done, less what they do when idle.
func (all apiClusters) measure(ctx context.Context, row apiRow) (err error) {
	loads := make([]*load, len(all))
	before := make([]cost, len(all))
	latency := make([]float64, len(all))
	for i, k := range all {
		if loads[i], err = k.connectFor(ctx, row); err != nil {
			return fmt.Errorf("%s: %w", k.system, err)
		}
		defer closeAll(loads[i].clients)
	}

	for i, k := range all {
		if before[i], err = usedBy(k.pids()); err != nil {
			return err
		}
	}

	began := time.Now()
	for i, k := range all {
		if latency[i], err = k.send(ctx, row, loads[i]); err != nil {
			return fmt.Errorf("%s: %w", k.system, err)
		}
	}

	switch {
	case row.requests == 0:
		err = pause(ctx, all[0].duration)
	case row.writes:
		err = pause(ctx, all[0].deferred)
	}
	if err != nil {
		return err
	}

	seconds := time.Since(began).Seconds()
	for i, k := range all {
		after, err := usedBy(k.pids())
		if err != nil {
			return err
		}
		k.charge(row, cost{latency[i], after.cpu - before[i].cpu, after.written - before[i].written}, seconds)
	}
	return nil
}

// charge records what the members used during the seconds of a row.
func (k *apiCluster) charge(row apiRow, used cost, seconds float64) {
	if n := float64(row.requests); n > 0 {
		used.cpu = max(0, used.cpu-k.idle.cpu*seconds) / n
		used.written = max(0, used.written-k.idle.written*seconds) / n
	} else {
		used.cpu /= seconds
		used.written /= seconds
	}
	if row.name == idleRow {
		k.idle = used
	}
	k.results[row.name] = append(k.results[row.name], used)
}

// connectFor returns a load with the row's connections. The first one goes to the leader, unless the
// row is at a follower.
func (k *apiCluster) connectFor(ctx context.Context, row apiRow) (_ *load, err error) {
	if !k.authEnabled { // etcd reports its status only to users
		if k.lastLeader, err = k.leader(ctx); err != nil {
			return nil, err
		}
	}

	endpoints := k.endpoints()
	first := slices.Index(k.cluster.members, k.lastLeader)
	if row.follower {
		first++
	}

	l := &load{spec: loadSpec{Keys: k.keys, Value: k.value, Endpoints: slices.Concat(endpoints[first:], endpoints[:first])}}
	if row.large {
		l.spec.Value = largeValue
	}
	if row.user != "" {
		l.spec.User = row.user
		l.spec.Password = password
	}

	l.clients, err = l.connect(ctx, l.spec.Endpoints, min(row.clients, apiConns))
	return l, err
}

// send divides the row's requests among its clients, and returns their mean latency in milliseconds.
func (k *apiCluster) send(ctx context.Context, row apiRow, l *load) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()

	took := make([]time.Duration, row.clients)
	err := inParallel(row.clients, func(i int) (err error) {
		c := &caller{worker: l.worker(i), k: k}
		defer c.close()
		if row.setup != nil {
			err = row.setup(c, ctx)
		}

		began := time.Now()
		for c.seq = i; c.seq < row.requests && err == nil; c.seq += row.clients {
			err = row.request(c, ctx)
		}
		took[i] = time.Since(began)
		return err
	})

	var sum time.Duration
	for _, d := range took {
		sum += d
	}
	return millis(sum) / float64(max(row.requests, 1)), err
}
