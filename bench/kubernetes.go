package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// The proportions of a large cluster of Kubernetes, per node. Kubernetes supports 110 pods on a
// node; a cluster of 100,000 nodes that holds a million objects has eight on average.
const (
	podsPerNode = 8
	podLife     = 100 // a pod starts and another one ends on every node each podLife seconds
)

// sharedObjects is the number of objects of each resource that pods have in common, for each
// 100 nodes.
const sharedObjects = 8

// stepInterval is the time between two requests that one pod causes, so that it starts within two
// seconds.
const stepInterval = 100 * time.Millisecond

// maxInFlight bounds the causes that are not finished. More mean that the servers do not keep up.
const maxInFlight = 20_000

// kubeLoad is the load of a cluster of Kubernetes. Its causes come at a pace, not when earlier
// ones are finished.
type kubeLoad struct {
	*bench
	cluster  *cluster
	recorded recording
	nodes    int // scaled
	tally    *tally
	block    string // random text; values are parts of it

	cacheReads bool // the API servers read as those of Kubernetes 1.38 do; see apiServer.get

	servers []*apiServer
	leases  []*storedObject
	status  []*storedObject            // of nodes
	pods    chan *storedObject         // in the order of their creation
	shared  map[string][]*storedObject // by resource
	created atomic.Int64               // pods and events

	paces    []*pace
	inFlight atomic.Int64
	cancel   context.CancelFunc
	wg       sync.WaitGroup
}

// pace is one cause and how often it comes.
type pace struct {
	cause    string
	interval time.Duration // mean time between two
	enabled  atomic.Bool
}

// clusterOptions parses the flags of bench cluster. more defines further flags.
func clusterOptions(args []string, more ...func(*flag.FlagSet)) (options, error) {
	return parseOptions("cluster", defaults{systems: systemsWithLeader, rounds: 1, duration: 20 * time.Second, more: func(set *flag.FlagSet, o *options) {
		set.IntVar(&o.nodes, "nodes", 100_000, "nodes of the cluster of Kubernetes")
		set.Float64Var(&o.scale, "scale", 0.02, "part of that load which is measured")
		set.IntVar(&o.servers, "apiservers", 3, "number of API servers")
		for _, define := range more {
			define(set)
		}
	}}, args)
}

// runCluster measures the load of a large cluster of Kubernetes.
func runCluster(ctx context.Context, args []string) error {
	var cacheReads bool
	o, err := clusterOptions(args, func(set *flag.FlagSet) {
		set.BoolVar(&cacheReads, "cache-reads", false, "read as Kubernetes 1.38 does: a get reads the current revision and waits for the watch cache, and watches omit prev_kv")
	})
	if err != nil {
		return err
	}

	chosen, err := choose(o.loads, phases, func(p phase) string { return p.name })
	if err != nil {
		return err
	}
	recorded, err := readRecording()
	if err != nil {
		return err
	}
	recorded.printDemand(o.nodes)

	return withBench(ctx, o, func(ctx context.Context, b *bench) error {
		results := clusterResults{}
		for range b.rounds {
			for _, system := range b.systems {
				r, err := b.clusterOnce(ctx, system, chosen, func(l *kubeLoad) { l.cacheReads = cacheReads })
				if err != nil {
					return fmt.Errorf("%s: %w", system, err)
				}
				results[system] = append(results[system], r)
			}
		}

		if cacheReads {
			fmt.Println("\nWith -cache-reads, the latency of a get includes its wait for the watch cache.")
		}
		b.printClusters(results, chosen)
		return nil
	})
}

// newKubeLoad fills a cluster, and starts API servers and the load. configure is called first.
func (b *bench) newKubeLoad(ctx context.Context, k *cluster, configure ...func(*kubeLoad)) (*kubeLoad, error) {
	recorded, err := readRecording()
	if err != nil {
		return nil, err
	}

	l := &kubeLoad{bench: b, cluster: k, recorded: recorded, nodes: max(1, int(float64(b.nodes)*b.scale)), shared: map[string][]*storedObject{}, tally: newTally()}
	for _, f := range configure {
		f(l)
	}

	text := make([]byte, 1<<20)
	for i := range text {
		text[i] = 'a' + byte(rand.IntN(26))
	}
	l.block = string(text)
	if err := l.fill(ctx); err != nil {
		return nil, fmt.Errorf("create the objects: %w", err)
	}

	ctx, l.cancel = context.WithCancel(ctx)
	for range b.servers {
		s, err := l.startServer(ctx)
		if err != nil {
			l.close()
			return nil, err
		}
		l.servers = append(l.servers, s)
	}

	for cause, every := range map[string]time.Duration{
		causeRenewal: renewInterval, causeReport: reportInterval, causePod: podLife * time.Second, causeEnd: podLife * time.Second,
	} {
		p := &pace{cause: cause, interval: every / time.Duration(l.nodes)}
		l.paces = append(l.paces, p)
		l.wg.Go(func() { l.run(ctx, p) })
	}
	return l, nil
}

func (l *kubeLoad) close() {
	l.cancel()
	l.wg.Wait()
	for _, s := range l.servers {
		s.close()
	}
}

// enableOnly turns these causes on, and all others off.
func (l *kubeLoad) enableOnly(causes ...string) {
	for _, p := range l.paces {
		p.enabled.Store(false)
		for _, c := range causes {
			if p.cause == c {
				p.enabled.Store(true)
			}
		}
	}
}

// run triggers a cause repeatedly, at random times around its pace.
func (l *kubeLoad) run(ctx context.Context, p *pace) {
	began := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		at := began.Add(time.Duration((float64(n) + rand.Float64()) * float64(p.interval)))
		if pause(ctx, time.Until(at)) != nil || !p.enabled.Load() {
			continue
		}
		if l.inFlight.Add(1) > maxInFlight {
			l.fail(errors.New("the servers do not keep up with the load; use a smaller -scale"))
			return
		}
		l.wg.Go(func() {
			defer l.inFlight.Add(-1)
			if err := l.runCause(ctx, p.cause, n, at); err != nil && ctx.Err() == nil {
				l.fail(fmt.Errorf("%s: %w", p.cause, err))
			}
		})
	}
}

// runCause makes the requests of one cause, through one API server.
func (l *kubeLoad) runCause(ctx context.Context, cause string, n int, at time.Time) error {
	s := l.servers[rand.IntN(len(l.servers))]
	var of *storedObject
	switch cause {
	case causeRenewal:
		of = l.leases[n%l.nodes]
	case causeReport:
		of = l.status[n%l.nodes]
	case causePod:
		of = l.newPod()
		defer func() { l.pods <- of }()
	case causeEnd:
		select {
		case of = <-l.pods:
		case <-ctx.Done():
			return nil
		}
	}

	for i, step := range l.steps(cause) {
		// A request whose predecessor was late could not have been sent earlier.
		if i > 0 {
			at = at.Add(stepInterval)
			if now := time.Now(); now.After(at) {
				at = now
			} else if pause(ctx, time.Until(at)) != nil {
				return nil
			}
		}
		if err := s.request(ctx, step, of, at); err != nil {
			return err
		}
	}
	return nil
}
