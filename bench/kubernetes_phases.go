package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// phase is a part of the load, or something that happens to the members meanwhile.
type phase struct {
	name        string // for -loads
	description string // for tables
	causes      []string
	interval    time.Duration // of a cause, on each node; zero for several
	run         func(*kubeLoad, context.Context) error
}

var allCauses = []string{causeRenewal, causeReport, causePod, causeEnd}

// phases are in their order: a member that joins stays.
var phases = []phase{
	{"rest", "API servers at rest", nil, 0, (*kubeLoad).steadyState},
	{"renewals", "lease renewal", []string{causeRenewal}, renewInterval, (*kubeLoad).steadyState},
	{"reports", "node status", []string{causeReport}, reportInterval, (*kubeLoad).steadyState},
	{"pods", "pod from its creation to its end", []string{causePod, causeEnd}, podLife * time.Second, (*kubeLoad).steadyState},
	{"all", "everything together", allCauses, 0, (*kubeLoad).steadyState},
	{"compaction", "compaction", allCauses, 0, (*kubeLoad).compact},
	{"apiserver", "an API server starts", allCauses, 0, (*kubeLoad).startExtraServer},
	{"defragmentation", "defragmentation of each member", allCauses, 0, (*kubeLoad).defragment},
	{"death", "death of the leader", allCauses, 0, (*kubeLoad).killLeader},
	{"install", "a member joins", allCauses, 0, (*kubeLoad).install},
}

// clusterResult is the result of one phase on one system.
type clusterResult struct {
	from, to time.Time
	kinds    map[string]opStats // "": all requests
	cores    float64            // processor time of all members per second
	leader   float64            // the part of the member that led at first
	load     float64            // processor time of this process per second
	memory   float64            // MiB of one member: the mean
}

// clusterOnce measures the chosen phases on a new cluster.
func (b *bench) clusterOnce(ctx context.Context, system string, chosen []phase, configure ...func(*kubeLoad)) (map[string]clusterResult, error) {
	k, err := b.startCluster(ctx, system)
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(k.dir)
	defer k.stop()

	l, err := b.newKubeLoad(ctx, k, configure...)
	if err != nil {
		return nil, err
	}
	defer l.close()

	results := map[string]clusterResult{}
	for i, p := range chosen {
		if i == 0 || !slices.Equal(p.causes, chosen[i-1].causes) {
			l.enableOnly(p.causes...)
			if err := pause(ctx, b.warmup); err != nil {
				return nil, err
			}
		}

		r, err := l.observe(ctx, p)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.description, err)
		}
		fmt.Printf("%s, %s: %.1f s, %.2f cores\n", system, p.description, r.to.Sub(r.from).Seconds(), r.cores)
		results[p.name] = r
	}

	// A request that was due at the end of a phase counts too.
	if err := pause(ctx, b.warmup); err != nil {
		return nil, err
	}
	for name, r := range results {
		r.kinds = map[string]opStats{}
		for _, kind := range append([]string{""}, kinds...) {
			r.kinds[kind] = l.tally.between(r.from, r.to, kind)
		}
		results[name] = r
	}
	return results, nil
}

// observe runs a phase. It lasts half of -duration at least, so that there are enough requests.
func (l *kubeLoad) observe(ctx context.Context, p phase) (r clusterResult, err error) {
	leader, err := l.cluster.leader(ctx)
	if err != nil {
		return r, err
	}

	pids := append(l.cluster.pids(), os.Getpid())
	before := map[int]float64{} // a process that starts meanwhile counts from its start
	for _, pid := range pids {
		if before[pid], err = cpuSeconds(pid); err != nil {
			return r, err
		}
	}

	r.from = time.Now()
	if err := p.run(l, ctx); err != nil {
		return r, err
	}
	if err := pause(ctx, time.Until(r.from.Add(l.duration/2))); err != nil {
		return r, err
	}
	r.to = time.Now()

	rate := func(pid int) float64 {
		now, cpuErr := cpuSeconds(pid)
		err = errors.Join(err, cpuErr)
		return (now - before[pid]) / r.to.Sub(r.from).Seconds()
	}

	for _, m := range l.cluster.members {
		used, memoryErr := memoryOf(m.proc.Pid())
		err = errors.Join(err, memoryErr)
		r.memory += used.now / float64(len(l.cluster.members))
		r.cores += rate(m.proc.Pid())
	}
	r.leader = rate(leader.proc.Pid())
	r.load = rate(os.Getpid())
	return r, err
}

func (l *kubeLoad) steadyState(ctx context.Context) error { return pause(ctx, l.duration) }

// compact does what one API server does for all every five minutes. It leaves the history of the
// first phase.
func (l *kubeLoad) compact(ctx context.Context) error {
	client := l.servers[0].client("")
	resp, err := client.Txn(ctx).If(clientv3.Compare(clientv3.Version("compact_rev_key"), "=", 0)).
		Then(clientv3.OpPut("compact_rev_key", "1")).Else(clientv3.OpGet("compact_rev_key")).Commit()
	if err != nil {
		return err
	}
	_, err = client.Compact(ctx, resp.Header.Revision)
	return err
}

// startExtraServer starts one more API server, which fills its watch caches, and stops it.
func (l *kubeLoad) startExtraServer(ctx context.Context) error {
	s, err := l.startServer(ctx)
	if err != nil {
		return err
	}
	s.close()
	return nil
}

func (l *kubeLoad) defragment(ctx context.Context) error {
	for _, m := range l.cluster.members {
		if _, err := pb.NewMaintenanceClient(m.conn).Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
			return err
		}
	}
	return nil
}

// killLeader kills the leader, and starts it again after a second.
func (l *kubeLoad) killLeader(ctx context.Context) error {
	leader, err := l.cluster.leader(ctx)
	if err != nil {
		return err
	}
	leader.proc.kill()
	if err := pause(ctx, time.Second); err != nil {
		return err
	}
	if err := l.cluster.start(leader); err != nil {
		return err
	}
	other, err := l.cluster.leader(ctx)
	if err != nil {
		return err
	}
	return awaitCaughtUp(ctx, other, leader)
}

// install adds a member, and waits until it has caught up.
func (l *kubeLoad) install(ctx context.Context) error {
	leader, err := l.cluster.leader(ctx)
	if err != nil {
		return err
	}
	joiner, err := l.join(ctx, l.cluster, leader, asVoter)
	if err != nil {
		return err
	}
	return awaitCaughtUp(ctx, leader, joiner)
}
