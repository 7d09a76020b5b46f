package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// singleRenewals is how many calls of KeepAliveOnce are measured beside other renewals.
	singleRenewals = 40
	// singleRenewalGap is the pause between them. It is not a multiple of the others' interval.
	singleRenewalGap = 23 * time.Millisecond
	// comparedPuts is how many puts each caller sends before it renews.
	comparedPuts = 100
	// leaseAge is how old a lease is before its renewals are measured. conclave replicates no renewal of a
	// lease that was granted or renewed in the last two seconds.
	leaseAge = 2500 * time.Millisecond
	// leaseWorkers is how many grants or revocations run at the same time.
	leaseWorkers = 50
	// renewalConns is how many connections the streams of renewals share.
	renewalConns = 30
)

// steadyRenewals is a load of streams, each of which renews its own lease at a fixed interval.
type steadyRenewals struct {
	rate   int   // renewals per second of all streams together
	ttl    int64 // seconds
	period time.Duration
}

// asClientsRenew returns the load of etcd's Go clients, which renew after a third of the TTL.
func asClientsRenew(rate int, ttl int64) steadyRenewals {
	return steadyRenewals{rate: rate, ttl: ttl, period: time.Duration(ttl) * time.Second / 3}
}

// everyFiveSeconds returns a load with leases that are renewed long before they expire.
func everyFiveSeconds(rate int) steadyRenewals {
	return steadyRenewals{rate: rate, ttl: leaseTTL, period: 5 * time.Second}
}

// renewalRows measure how applications renew leases.
var renewalRows = []reportRow{
	{name: "renew-serial", systems: bothSystems, adjust: withOneKey, onCluster: serialRenewals{callers: 2, leases: 1500, ttl: 15, period: 5 * time.Second}.once, lines: []reportLine{
		{label: "two callers renew 1,500 leases one at a time, median ms", digits: 2},
		{label: "a put of the same callers, median ms", value: 1, digits: 2},
		{label: "renewal ÷ put", value: 2, digits: 2, target: target{limit: 1, absolute: true}},
		{label: "leases that expired", value: 3, target: target{absolute: true}},
	}},
	{name: "renew-once", systems: bothSystems, adjust: withOneKey, onCluster: singleRenewalLatency, lines: []reportLine{
		{label: "`KeepAliveOnce` beside 100 renewals/s, median ms", digits: 2},
		{label: "a put of the same caller, median ms", value: 1, digits: 2},
		{label: "renewal ÷ put", value: 2, digits: 2, target: target{limit: 1, absolute: true}},
	}},
	{name: "renew-10", systems: bothSystems, adjust: forSteadyRenewals, onCluster: everyFiveSeconds(10).cost, lines: []reportLine{
		{label: "server CPU at 10 renewals/s, ms per second", digits: 1},
	}},
	renewalCostRow("renew-1000", "1,000 renewals/s of leases of 60 s", everyFiveSeconds(1000)),
	renewalCostRow("renew-1000-short", "1,000 renewals/s of leases of 10 s", asClientsRenew(1000, 10)),
	// This tests conclave's largest entry. On a slow disk, etcd would need many minutes to remove the leases afterwards.
	{name: "renew-burst", systems: []string{conclaveSystem}, adjust: withOneKey, onCluster: renewalBursts, lines: []reportLine{
		{label: "one client renews 16,384 leases of 10 s at once, longest burst, ms"},
		{label: "longest put meanwhile, ms", value: 1},
		{label: "leases that expired", value: 2, target: target{absolute: true}},
	}},
}

func renewalCostRow(name, load string, s steadyRenewals) reportRow {
	return reportRow{name: name, systems: bothSystems, adjust: forSteadyRenewals, onCluster: s.cost, lines: []reportLine{
		{label: "server CPU at " + load + ", ms per second"},
		{label: "disk writes, kB per second", value: 1},
		{label: "a renewal, median ms", value: 2, digits: 2},
	}}
}

func forSteadyRenewals(o *options) {
	withOneKey(o)
	scaleDuration(2)(o)
}

// serialRenewals is a load whose callers wait for each renewal before they send the next.
type serialRenewals struct {
	callers int
	leases  int           // of all callers together
	ttl     int64         // seconds
	period  time.Duration // from the start of a caller's pass over its leases to the next
}

// serialResult holds the measurements of one caller of serialRenewals.
type serialResult struct {
	renewals []time.Duration // only of leases that had not expired
	expired  int
}

func (s serialRenewals) once(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	clients, err := k.connectLeader(ctx, s.callers)
	if err != nil {
		return nil, err
	}
	defer closeAll(clients)

	puts := make([][]time.Duration, s.callers)
	err = inParallel(s.callers, func(i int) (err error) {
		puts[i], err = latencies(ctx, comparedPuts, 0, b.putWith(clients[i]))
		return err
	})
	if err != nil {
		return nil, err
	}

	ids, err := grantAll(ctx, clients[0], s.leases, s.ttl)
	if err != nil {
		return nil, err
	}
	if err := pause(ctx, leaseAge); err != nil {
		return nil, err
	}

	results := make([]serialResult, s.callers)
	err = inParallel(s.callers, func(i int) (err error) {
		own := ids[i*s.leases/s.callers : (i+1)*s.leases/s.callers]
		results[i], err = s.renewTwice(ctx, clients[i], own)
		return err
	})
	if err != nil {
		return nil, err
	}

	var all serialResult
	for _, r := range results {
		all.renewals = append(all.renewals, r.renewals...)
		all.expired += r.expired
	}
	if len(all.renewals) == 0 {
		return nil, errors.New("every lease expired before its first renewal")
	}
	renewal := medianMillis(all.renewals)
	put := medianMillis(slices.Concat(puts...))
	return []float64{renewal, put, renewal / put, float64(all.expired)}, revokeAll(ctx, clients[0], ids)
}

// renewTwice makes two passes over the leases, or only one if a lease expires during the first.
func (s serialRenewals) renewTwice(ctx context.Context, client clientv3.Lease, ids []clientv3.LeaseID) (r serialResult, err error) {
	start := time.Now()
	for pass := 0; pass < 2 && r.expired == 0; pass++ {
		if err := pause(ctx, time.Until(start.Add(time.Duration(pass)*s.period))); err != nil {
			return r, err
		}

		for _, id := range ids {
			took, err := timeOne(ctx, renewWith(client, id))
			switch {
			case errors.Is(err, rpctypes.ErrLeaseNotFound):
				r.expired++
			case err != nil:
				return r, err
			default:
				r.renewals = append(r.renewals, took)
			}
		}
	}
	return r, nil
}

// singleRenewalLatency measures one caller at the leader while others renew their leases.
func singleRenewalLatency(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	clients, err := k.connectLeader(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer closeAll(clients)
	ids, err := grantAll(ctx, clients[0], singleRenewals, leaseTTL)
	if err != nil {
		return nil, err
	}

	next := 0
	renewNext := func(ctx context.Context) error {
		id := ids[next]
		next++
		return renewWith(clients[0], id)(ctx)
	}

	var renewals, puts []time.Duration
	_, err = everyFiveSeconds(100).while(ctx, k, func() (err error) {
		if renewals, err = latencies(ctx, singleRenewals, singleRenewalGap, renewNext); err != nil {
			return err
		}
		puts, err = latencies(ctx, singleRenewals, singleRenewalGap, b.putWith(clients[0]))
		return err
	})
	if err != nil {
		return nil, err
	}

	renewal := medianMillis(renewals)
	put := medianMillis(puts)
	return []float64{renewal, put, renewal / put}, revokeAll(ctx, clients[0], ids)
}

// cost measures all that the members use under the load.
func (s steadyRenewals) cost(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	var used cost
	var seconds float64
	took, err := s.while(ctx, k, func() (err error) {
		began := time.Now()
		used, err = k.usedDuring(func() error { return pause(ctx, b.duration) })
		seconds = time.Since(began).Seconds()
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(took) == 0 {
		return nil, errors.New("no renewal finished within the measured time; use a longer -duration")
	}
	return []float64{used.cpu / seconds, used.written / 1000 / seconds, medianMillis(took)}, nil
}

// while calls measure under the load, once each lease has been renewed, and returns the latencies of the renewals.
// The streams are spread over the members and over time.
func (s steadyRenewals) while(ctx context.Context, k *cluster, measure func() error) (_ []time.Duration, err error) {
	n := int(float64(s.rate) * s.period.Seconds())
	l := &load{certs: k.certs, spec: loadSpec{Op: opKeepAlive, Clients: n, Pace: s.rate, Keys: 1, Warmup: s.period}}
	if l.clients, err = l.connect(ctx, k.endpoints(), min(n, renewalConns)); err != nil {
		return nil, err
	}
	defer closeAll(l.clients)

	workers := make([]*worker, n)
	err = forEachLease(n, func(i int) (err error) {
		workers[i] = l.worker(i)
		workers[i].lease, err = grant(ctx, workers[i].client, s.ttl)
		return err
	})
	if err != nil {
		return nil, err
	}

	l.began = time.Now().Add(s.period)
	l.end = l.began.Add(time.Hour) // the workers stop when measure returns
	renewing, stop := context.WithCancel(ctx)
	took := make([][]time.Duration, n)
	errs := make([]error, n)
	var running sync.WaitGroup
	for i, w := range workers {
		running.Go(func() { took[i], errs[i] = w.work(renewing) })
	}

	if err = pause(ctx, s.period); err == nil {
		err = measure()
	}
	stop()
	running.Wait()

	closed := forEachLease(n, func(i int) error {
		workers[i].lease.close()
		return nil
	})
	return slices.Concat(took...), errors.Join(err, cmp.Or(errs...), closed)
}

// forEachLease calls do for each number below n, leaseWorkers at a time.
func forEachLease(n int, do func(int) error) error {
	return inParallel(leaseWorkers, func(first int) error {
		for i := first; i < n; i += leaseWorkers {
			if err := do(i); err != nil {
				return err
			}
		}
		return nil
	})
}

func grantAll(ctx context.Context, client clientv3.Lease, n int, ttl int64) ([]clientv3.LeaseID, error) {
	ids := make([]clientv3.LeaseID, n)
	err := forEachLease(n, func(i int) error {
		granted, err := client.Grant(ctx, ttl)
		if err == nil {
			ids[i] = granted.ID
		}
		return err
	})
	return ids, err
}

// revokeAll revokes the leases that have not expired, so that they do not burden a later round.
func revokeAll(ctx context.Context, client clientv3.Lease, ids []clientv3.LeaseID) error {
	return forEachLease(len(ids), func(i int) error {
		if _, err := client.Revoke(ctx, ids[i]); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return err
		}
		return nil
	})
}

func renewWith(client clientv3.Lease, id clientv3.LeaseID) func(context.Context) error {
	return func(ctx context.Context) error { return errorOf(client.KeepAliveOnce(ctx, id)) }
}

func (b *bench) putWith(client clientv3.KV) func(context.Context) error {
	value := strings.Repeat("v", b.value)
	return func(ctx context.Context) error { return errorOf(client.Put(ctx, keyName(0), value)) }
}

// latencies sends a request n times, with a pause after each.
func latencies(ctx context.Context, n int, gap time.Duration, request func(context.Context) error) (all []time.Duration, err error) {
	for range n {
		took, err := timeOne(ctx, request)
		if err != nil {
			return nil, err
		}
		all = append(all, took)

		if err := pause(ctx, gap); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func timeOne(ctx context.Context, request func(context.Context) error) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	began := time.Now()
	err := request(ctx)
	return time.Since(began), err
}
