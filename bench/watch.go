package main

import (
	"context"
	"errors"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// watchTrials are the loads, in their order.
var watchTrials = []trial{
	fanout{}.trial("fanout-1000", threshold{atLeast: 1.5}),
	fanout{raw: true}.trial("fanout-raw", threshold{}),
	fanout{pace: 50}.trial("fanout-at-50", threshold{}),
	fanout{pace: 200}.trial("fanout-at-200", threshold{}),
	{name: "scatter-10000", once: scatter, measures: []measure{
		{name: "put to event, p50 ms", digits: 2}, {name: "put to event, p99 ms", digits: 2, threshold: threshold{atMost: 1}},
		{name: "server CPU µs/event", digits: 0},
	}},
	{name: "beside-reader", once: scatterWithReader, measures: []measure{
		{name: "put to event, p50 ms", digits: 2}, {name: "put to event, p99 ms", digits: 2, threshold: threshold{atMost: 1}},
		{name: "reads of all keys/s", digits: 1},
	}},
	{name: "beside", once: putsWithWatches, measures: []measure{
		{name: "puts/s, no watches"},
		{name: "puts, 1,000 idle watches ÷ none", digits: 2, threshold: threshold{absolute: 0.95}},
		{name: "puts, 10 stalled watches ÷ none", digits: 2, threshold: threshold{absolute: 0.95}},
		{name: "server CPU/put, idle ÷ none", digits: 2},
		{name: "server CPU/put, stalled ÷ none", digits: 2},
	}},
	{name: "kubernetes", once: kubernetes, measures: []measure{
		{name: "writes/s", threshold: threshold{atLeast: 1.3}}, {name: "progress, p99 ms", digits: 2, threshold: threshold{atMost: 1}}, {name: "events/s"},
	}},
	{name: "resume-400", once: resumeWatches, measures: []measure{{name: "server CPU ms"}, {name: "time to catch up, p99 ms"}}},
	{name: "memory-10000", once: idleWatchMemory, measures: []measure{
		{name: "resident bytes/watch", threshold: threshold{atMost: 0.7}}, {name: "live bytes/watch"},
	}},
}

// runWatch measures watches, in rounds.
func runWatch(ctx context.Context, args []string) error {
	o, err := parseOptions("watch", defaults{systems: systemsWithLeader, rounds: 3, duration: 4 * time.Second}, args)
	if err != nil {
		return err
	}
	chosen, err := choose(o.loads, watchTrials, func(l trial) string { return l.name })
	if err != nil {
		return err
	}
	return withFilled(ctx, o, func(ctx context.Context, b *bench) error {
		return b.runTrials(ctx, chosen)
	})
}

// fanout is one client that puts one key, and 1,000 watches of that key. Without a pace, events
// can arrive faster than etcd's client reads them; their delay then measures its backlog.
type fanout struct {
	pace int  // puts per second; 0: without pause
	raw  bool // see watchSpec.Raw
}

// trial returns the load with a target for its events per second.
func (f fanout) trial(name string, events threshold) trial {
	return trial{name: name, once: f.once, measures: []measure{
		{name: "events/s", threshold: events}, {name: "puts/s"}, {name: "put to event, p99 ms", digits: 1},
		{name: "server CPU µs/event", digits: 1}, {name: "cores used by the watchers", digits: 2},
	}}
}

// writer starts the client that puts. The caller must close it.
func (f fanout) writer(ctx context.Context, leader *member, value int) *rateWriter {
	if f.pace == 0 {
		return newKeyWriter(ctx, leader, keyName(0), value)
	}
	ctx, cancel := context.WithCancel(ctx)
	w := &rateWriter{cancel: cancel}
	began := time.Now()
	rest := strings.Repeat("v", value)
	w.wg.Go(func() {
		w.write(ctx, leader, func(n int) *pb.PutRequest {
			due := began.Add(time.Duration(n) * time.Second / time.Duration(f.pace))
			_ = pause(ctx, time.Until(due)) // write checks ctx too
			return &pb.PutRequest{Key: []byte(keyName(0)), Value: []byte(stamped(rest))}
		})
	})
	return w
}

// once measures the load. The writer is not in the watchers' process, because it would have to
// wait for them there.
func (f fanout) once(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}
	spec := b.spec(k, opWatch, 0)
	spec.Keys = 1
	spec.Seed = seed
	spec.Watch = watchSpec{Endpoints: k.endpoints(), Keys: 1000, Conns: min(30, b.conns), Raw: f.raw}
	writer := f.writer(ctx, leader, b.value)
	defer writer.close()
	var r loadResult
	rate, err := writer.rate(func() (err error) {
		r, err = b.drive(ctx, k, spec)
		return err
	})
	seconds := spec.Duration.Seconds()
	return []float64{float64(r.Events) / seconds, rate, r.EventP99, r.ServerCPU / float64(r.Events) * 1e6, r.ClientCPU / seconds}, err
}

// scatterPace is the number of puts per second in scatter.
const scatterPace = 500

// scatter measures puts of random keys at a pace, while every key is watched.
func scatter(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
	spec, err := b.atLeader(ctx, k, opPut, 50, seed)
	if err != nil {
		return nil, err
	}
	spec.Pace = scatterPace
	spec.Watch.Keys = 10_000
	spec.Watch.Conns = min(100, b.conns)
	r, err := b.drive(ctx, k, spec)
	return []float64{r.EventP50, r.EventP99, r.ServerCPU / float64(r.Events) * 1e6}, err
}

// scatterWithReader measures what scatter does, while another client reads all keys without pause.
func scatterWithReader(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
	reading, err := b.atLeader(ctx, k, opRange, 1, seed)
	if err != nil {
		return nil, err
	}
	var reads loadResult
	reader := make(chan error, 1)
	go func() {
		var err error
		reads, err = b.drive(ctx, k, reading)
		reader <- err
	}()
	events, err := scatter(ctx, b, k, seed)
	if err := errors.Join(err, <-reader); err != nil {
		return nil, err
	}
	return []float64{events[0], events[1], reads.Rate}, nil
}

// putsWithWatches measures 100 clients that put: beside idle watches, beside stalled watches, and
// without any before and after. The watches are in another process, so that the clients'
// process is the same each time.
func putsWithWatches(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
	var rates, costs []float64
	for _, watch := range []watchSpec{{}, {Idle: 1000, Conns: min(30, b.conns)}, {}, {Stalled: 10}, {}} {
		spec, err := b.atLeader(ctx, k, opPut, 100, seed)
		if err != nil {
			return nil, err
		}

		holding := spec
		holding.Watch = watch
		holding.Watch.Endpoints, spec.Watch = spec.Watch.Endpoints, watchSpec{}

		var r loadResult
		err = k.withWatches(ctx, holding, func(ctx context.Context) (err error) {
			r, err = b.drive(ctx, k, spec)
			return err
		})
		if err != nil {
			return nil, err
		}

		rates = append(rates, r.Rate)
		costs = append(costs, r.ServerCPU/float64(r.Requests))
	}

	compared := func(of []float64, i int) float64 { return 2 * of[i] / (of[i-1] + of[i+1]) }
	without := (rates[0] + rates[2] + rates[4]) / 3
	return []float64{without, compared(rates, 1), compared(rates, 3), compared(costs, 1), compared(costs, 3)}, nil
}

// kubernetesKeys is so small that every writer has soon seen all its keys.
const kubernetesKeys = 1000

// kubernetes measures 100 clients that compare and put, beside 50 that list, watch and request
// progress.
func kubernetes(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
	spec, err := b.atLeader(ctx, k, opTxn, 100, seed)
	if err != nil {
		return nil, err
	}
	spec.Keys = kubernetesKeys
	spec.Watch.Readers = 50
	spec.Watch.Conns = min(50, b.conns)
	r, err := b.drive(ctx, k, spec)
	return []float64{r.Rate, r.Progress, float64(r.Events) / spec.Duration.Seconds()}, err
}

// idleWatchMemory measures the memory of each of 10,000 idle watches on 100 streams. It is the sum
// over all members of an otherwise idle cluster, after a garbage collection. That needs members
// that serve profiles.
func idleWatchMemory(ctx context.Context, b *bench, other *cluster, _ uint64) ([]float64, error) {
	k, err := b.startCluster(ctx, other.system, "--enable-pprof")
	if err != nil {
		return nil, err
	}
	defer k.stop()
	if err := pause(ctx, settleTime); err != nil {
		return nil, err
	}
	spec := b.spec(k, opHold, 1)
	spec.Endpoints = k.endpoints()
	spec.Watch = watchSpec{Endpoints: k.endpoints(), Conns: min(100, b.conns), Idle: 10_000}
	r, err := b.drive(ctx, k, spec)
	return []float64{r.Resident, r.Live}, err
}
