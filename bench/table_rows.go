package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

// grpcGo is conclave with grpc-go's server instead of its own. Only the report measures it.
const grpcGo = "grpc-go"

// The charts of the report.
const (
	costChart       = "cost.svg"
	throughputChart = "throughput.svg"
)

// reportRow is one load of the report. Each of its lines shows one of the values that it measures.
type reportRow struct {
	name    string
	systems []string                                      // in the order of their turns
	adjust  func(*options)                                // may be nil
	fill    func(*bench, context.Context, *cluster) error // for onCluster; nil: every key is put once
	// Either onCluster measures a cluster that serves all rounds, or alone starts its own.
	onCluster  func(context.Context, *bench, *cluster, uint64) ([]float64, error)
	standalone func(context.Context, *bench, string) ([]float64, error)
	lines      []reportLine
}

// reportLine is one line of the table.
type reportLine struct {
	label        string
	value        int    // index in the values of a round
	digits       int    // after the decimal point
	grpcGo       bool   // the column of conclave shows grpcGo
	dividedBy    string // the line shows only conclave, as a ratio to this system; may be empty
	mayNotFinish bool   // infinity stands for a load that did not finish in time
	target       target
	chart        string // empty: none
}

var (
	bothSystems = []string{etcdSystem, conclaveSystem}
	withBare    = []string{etcdSystem, conclaveSystem, bareSystem}
)

// reportRows are in the order in which they run, the slow ones last.
var reportRows = []reportRow{
	{name: "steady-500", systems: withBare, adjust: scaleDuration(2), onCluster: steadyCost, lines: []reportLine{
		{label: "server CPU at 500 puts/s, ms per put", digits: 2, target: target{limit: 0.6}, chart: costChart},
		{label: "p99 at 500 puts/s, ms", value: 1, digits: 1, chart: costChart},
	}},
	{name: "put-1", systems: withBare, onCluster: rateOfWorkload("put-1"), lines: []reportLine{
		{label: "puts/s, 1 client", target: target{limit: 1.6, atLeast: true}, chart: throughputChart},
	}},
	{name: "put-100", systems: []string{etcdSystem, conclaveSystem, grpcGo, bareSystem}, onCluster: rateOfWorkload("put-100"), lines: []reportLine{
		{label: "puts/s, 100 clients", target: target{limit: 2.4, atLeast: true}, chart: throughputChart},
		{label: "puts/s, 100 clients, `--client-server grpc`", grpcGo: true},
	}},
	{name: "put-1000", systems: withBare, onCluster: rateOfWorkload("put-1000"), lines: []reportLine{
		{label: "puts/s, 1,000 clients", target: target{limit: 2.4, atLeast: true}, chart: throughputChart},
	}},
	{name: "put-100-mtls", systems: bothSystems, adjust: func(o *options) { o.mtls = true }, onCluster: rateOfWorkload("put-100"), lines: []reportLine{
		{label: "puts/s, 100 clients, mutual TLS", chart: throughputChart},
	}},
	{name: "get-1", systems: bothSystems, onCluster: rateOfWorkload("get-1"), lines: []reportLine{
		{label: "linearizable gets/s, 1 client", chart: throughputChart},
	}},
	{name: "get-1000", systems: []string{etcdSystem, conclaveSystem, grpcGo}, onCluster: rateOfWorkload("get-1000"), lines: []reportLine{
		{label: "linearizable gets/s, 1,000 clients", chart: throughputChart},
		{label: "linearizable gets/s, 1,000 clients, `--client-server grpc`", grpcGo: true},
	}},
	{name: "fanout-1000", systems: bothSystems, adjust: scaleDuration(1.5), onCluster: fanout{}.once, lines: []reportLine{
		{label: "put to event with 1,000 watches, p99 ms", value: 2, target: target{limit: 0.25}},
		{label: "events/s"},
	}},
	{name: "fanout-raw", systems: bothSystems, adjust: scaleDuration(1.5), onCluster: fanout{raw: true}.once, lines: []reportLine{
		{label: "put to event with 1,000 watches, without etcd's client, p99 ms", value: 2},
		{label: "events/s"},
	}},
	{name: "fanout-raw-at-50", systems: bothSystems, adjust: scaleDuration(1.5), onCluster: fanout{raw: true, pace: 50}.once, lines: []reportLine{
		{label: "the same at 50 puts/s, p99 ms", value: 2, digits: 1, target: target{limit: 0.5}},
		{label: "events/s"},
	}},
	{name: "follower-read", systems: bothSystems, onCluster: followerRead, lines: []reportLine{
		{label: "put until a serializable read at a follower sees it, ms", digits: 2, target: target{limit: 0.8}},
		{label: "first reads after the put that lack it, %", value: 1},
	}},
	{name: "follower-watch", systems: bothSystems, onCluster: followerWatch, lines: []reportLine{
		{label: "put until a watch at each follower has the event, ms", digits: 2, target: target{limit: 0.8}},
	}},
	{name: "cluster", systems: bothSystems, adjust: kubernetesAt(0.02), standalone: clusterCost, lines: []reportLine{
		{label: "server CPU under the Kubernetes load, cores", digits: 2, target: target{limit: 0.55}, chart: costChart},
		{label: "resident memory of a member, MiB", value: 1, target: target{limit: 0.8}, chart: costChart},
		{label: "private memory of a member (without mapped files), MiB", value: 2, chart: costChart},
		{label: "p99 under the Kubernetes load, ms", value: 3, digits: 1, chart: costChart},
		{label: "longest request, ms", value: 4, target: target{limit: 1}},
	}},
	{name: "install", systems: bothSystems, standalone: installCost, lines: []reportLine{
		{label: "time for a new member to catch up, s", digits: 1, target: target{limit: 1}, chart: costChart},
		{label: "share of the write rate that is kept", value: 1, digits: 2, target: target{limit: 1, atLeast: true}},
		{label: "peak private memory of the leader, MiB", value: 2},
		{label: "peak private memory of the new member, MiB", value: 3},
	}},
	{name: "install-quiet", systems: bothSystems, adjust: func(o *options) { o.state, o.clients = 400, 0 }, standalone: installCost, lines: []reportLine{
		{label: "time for a new member of a quiet cluster with 400 MiB and one lease to catch up, s", digits: 1, target: target{limit: 0.9}, chart: costChart},
	}},
	{name: "cluster-0.08", systems: []string{conclaveSystem}, adjust: kubernetesAt(0.08), standalone: clusterLimit, lines: []reportLine{
		{label: "p99 at four times the Kubernetes load, ms", target: target{limit: 250, absolute: true}},
		{label: "share of the request rate that is sustained", value: 1, digits: 2, target: target{limit: 0.95, atLeast: true, absolute: true}},
	}},
}

// scaleDuration measures a load for a multiple of -duration.
func scaleDuration(times float64) func(*options) {
	return func(o *options) { o.duration = time.Duration(times * float64(o.duration)) }
}

// kubernetesAt sets the options of bench cluster. With the default flags, the warm-up covers the
// two seconds in which a pod starts, and memory is read 12 s after the fill: etcd's is inflated
// during the first 10 s.
func kubernetesAt(scale float64) func(*options) {
	return func(o *options) {
		o.scale = scale
		o.servers = 3
		o.warmup = 4 * o.warmup
		o.duration = 5 * o.duration
	}
}

// workloadNamed returns a load of bench run. It panics if there is none of that name.
func workloadNamed(name string) workload {
	return workloads[slices.IndexFunc(workloads, func(s workload) bool { return s.name == name })]
}

func rateOfWorkload(name string) func(context.Context, *bench, *cluster, uint64) ([]float64, error) {
	s := workloadNamed(name)
	return func(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
		r, err := b.once(ctx, k, s, seed)
		return []float64{r.Rate}, err
	}
}

func steadyCost(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
	r, err := b.once(ctx, k, workloadNamed("steady-500"), seed)
	return []float64{cpuOf(r), r.P99}, err
}

func installCost(ctx context.Context, b *bench, system string) ([]float64, error) {
	r, err := b.installOnce(ctx, system)
	return []float64{r.catchUp.Seconds(), r.during / max(r.before, 1), r.leader.private, r.joiner.private}, err
}

// clusterWithoutFaults measures the whole load of bench cluster. private is the mean private
// memory of the members at the end, in MiB.
func (b *bench) clusterWithoutFaults(ctx context.Context, system string) (r clusterResult, private float64, err error) {
	all := phases[slices.IndexFunc(phases, func(p phase) bool { return p.name == "all" })]
	run := all.run
	all.run = func(l *kubeLoad, ctx context.Context) error {
		if err := run(l, ctx); err != nil {
			return err
		}
		for _, pid := range l.cluster.pids() {
			used, err := memoryOf(pid)
			if err != nil {
				return err
			}
			private += used.private / float64(len(l.cluster.members))
		}
		return nil
	}
	results, err := b.clusterOnce(ctx, system, []phase{all})
	return results[all.name], private, err
}

func clusterCost(ctx context.Context, b *bench, system string) ([]float64, error) {
	r, private, err := b.clusterWithoutFaults(ctx, system)
	return []float64{r.cores, r.memory, private, r.kinds[""].p99, r.kinds[""].longest}, err
}

// clusterLimit measures a load that the servers may not sustain. The load stops itself if too
// many requests are waiting; such a round has no p99 and sustains nothing.
func clusterLimit(ctx context.Context, b *bench, system string) ([]float64, error) {
	recorded, err := readRecording()
	if err != nil {
		return nil, err
	}

	var r clusterResult
	err = b.isolated(ctx, b.dir, func(ctx context.Context, b *bench) (err error) {
		r, _, err = b.clusterWithoutFaults(ctx, system)
		return err
	})
	if err != nil && ctx.Err() == nil {
		fmt.Printf("%s did not sustain the load: %v\n", system, err)
		return []float64{math.Inf(1), 0}, nil
	}

	// Late requests delay their successors, so the rate that was due would hide an overload.
	var wanted float64
	for cause, every := range map[string]time.Duration{
		causeRenewal: renewInterval, causeReport: reportInterval, causePod: podLife * time.Second, causeEnd: podLife * time.Second,
	} {
		d := recorded.demandOf(cause, max(1, int(float64(b.nodes)*b.scale)), every)
		wanted += d.writes + d.gets
	}
	return []float64{r.kinds[""].p99, r.kinds[""].achieved / wanted}, err
}
