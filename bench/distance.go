package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// maxRoundTrip is the greatest -rtt. A write after a failover needs two round trips within attemptTimeout.
const maxRoundTrip = attemptTimeout / 4

// distanceLoad is one row of the table for each round trip time.
type distanceLoad struct {
	name     string
	op       string // empty: the failover
	clients  int    // 0: as many as the pace needs
	follower bool   // the clients use a follower, not the leader
}

var distanceLoads = []distanceLoad{
	{name: "put-1-leader", op: opPut, clients: 1},
	{name: "put-1-follower", op: opPut, clients: 1, follower: true},
	{name: "get-1-leader", op: opGet, clients: 1},
	{name: "get-1-follower", op: opGet, clients: 1, follower: true},
	{name: "put-100-leader", op: opPut, clients: 100},
	{name: "put-100-follower", op: opPut, clients: 100, follower: true},
	{name: "put-paced-leader", op: opPut},
	{name: "put-paced-follower", op: opPut, follower: true},
	{name: "failover"},
}

// distanceRow has the results of one load at one round trip time.
type distanceRow struct {
	rtt    time.Duration
	load   string
	millis map[string][]float64 // by system, one value for each round
}

// runDistance measures latencies and failover while a proxy delays the traffic between members. Clients
// reach their member without a delay.
func runDistance(ctx context.Context, args []string) error {
	var list string
	var pace int
	o, err := parseOptions("distance", defaults{systems: systemsWithLeader, rounds: 3, duration: 700 * time.Millisecond, keys: 100, more: func(set *flag.FlagSet, o *options) {
		set.StringVar(&list, "rtt", "2ms,20ms,80ms", "round trip times between members, comma separated")
		set.IntVar(&pace, "pace", 500, "puts per second of the paced loads")
		o.warmup = 200 * time.Millisecond
		set.Lookup("warmup").DefValue = o.warmup.String()
	}}, args)
	if err != nil {
		return err
	}

	rtts, err := parseRoundTrips(list)
	if err != nil {
		return err
	}
	if pace < 1 {
		return fmt.Errorf("-pace %d: use 1 or more", pace)
	}

	loads, err := choose(o.loads, distanceLoads, func(l distanceLoad) string { return l.name })
	if err != nil {
		return err
	}

	return withBench(ctx, o, func(ctx context.Context, b *bench) error {
		fmt.Printf("Median latency of a request; paced: %d puts/s; failover: from SIGSTOP of the leader to the next acknowledged write.\n\n", pace)
		printDistanceHeader(os.Stdout, b.systems)
		for _, rtt := range rtts {
			if err := b.measureDistance(ctx, rtt, loads, pace); err != nil {
				return fmt.Errorf("round trip time %s: %w", rtt, err)
			}
		}
		return nil
	})
}

func parseRoundTrips(list string) ([]time.Duration, error) {
	var rtts []time.Duration
	for text := range strings.SplitSeq(list, ",") {
		rtt, err := time.ParseDuration(text)
		if err != nil || rtt <= 0 || rtt > maxRoundTrip {
			return nil, fmt.Errorf("-rtt %q: use positive durations of at most %s, such as 2ms,20ms", text, maxRoundTrip)
		}
		rtts = append(rtts, rtt)
	}
	return rtts, nil
}

// measureDistance starts a new cluster of each system, and prints the rows of one round trip time.
func (b *bench) measureDistance(ctx context.Context, rtt time.Duration, loads []distanceLoad, pace int) error {
	var clusters []*cluster
	for _, system := range b.systems {
		k, err := b.newCluster(system)
		if err != nil {
			return err
		}

		for _, m := range k.members {
			proxy, err := startDelayProxy(ctx, m.peer, rtt/2)
			if err != nil {
				return err
			}
			defer proxy.close()
			m.listen, m.peer = m.peer, proxy.address
		}

		for _, m := range k.members {
			if err := k.start(m); err != nil {
				return err
			}
			defer func() { m.proc.kill() }() // a graceful stop takes seconds; withBench stops what is left
		}
		clusters = append(clusters, k)
	}

	for _, k := range clusters {
		for _, m := range k.members {
			if err := k.awaitWrite(ctx, m); err != nil {
				return err
			}
		}
		if err := b.fill(ctx, k); err != nil {
			return err
		}
	}

	for _, load := range loads {
		row := distanceRow{rtt: rtt, load: load.name, millis: map[string][]float64{}}
		for round := range b.rounds {
			for _, k := range clusters {
				took, err := b.distanceOnce(ctx, k, load, rtt, pace, round)
				if err != nil {
					return fmt.Errorf("%s on %s: %w", load.name, k.system, err)
				}
				row.millis[k.system] = append(row.millis[k.system], took)
			}
		}
		row.print(os.Stdout, b.systems)
	}
	return nil
}

// distanceOnce runs one round of a load on one system, and returns its result in milliseconds.
func (b *bench) distanceOnce(ctx context.Context, k *cluster, load distanceLoad, rtt time.Duration, pace, round int) (float64, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return 0, err
	}
	followers := slices.DeleteFunc(slices.Clone(k.members), func(m *member) bool { return m == leader })
	if load.op == "" {
		took, err := k.silentFailover(ctx, leader, followers, round)
		return millis(took), err
	}

	spec := b.spec(k, load.op, load.clients)
	spec.Seed = uint64(round)
	spec.Endpoints = []string{leader.client}
	if load.follower {
		spec.Endpoints = []string{followers[round%len(followers)].client}
	}
	if load.clients == 0 {
		// Each client has its response before its next turn, so the latency does not slow the load.
		spec.Pace = pace
		spec.Clients = 1 + int(float64(pace)*(4*rtt+100*time.Millisecond).Seconds())
	}

	result, err := b.drive(ctx, k, spec)
	return result.P50, err
}

// silentFailover pauses the leader, so that its connections stay open and nothing tells the followers.
// It returns the time until the next acknowledged write, and restores the cluster.
func (k *cluster) silentFailover(ctx context.Context, leader *member, followers []*member, round int) (time.Duration, error) {
	// Pause at a random time between two heartbeats.
	if err := pause(ctx, randomJitter()); err != nil {
		return 0, err
	}
	paused := time.Now()
	if err := leader.proc.Signal(syscall.SIGSTOP); err != nil {
		return 0, err
	}
	revision, err := firstWrite(ctx, followers, round)
	took := time.Since(paused)
	if err != nil {
		return 0, err
	}
	if err := leader.proc.Signal(syscall.SIGCONT); err != nil {
		return 0, err
	}
	return took, k.awaitRevision(ctx, leader, revision)
}

// comparesWithEtcd reports whether the table has a column for the ratio.
func comparesWithEtcd(systems []string) bool {
	return slices.Contains(systems, etcdSystem) && slices.Contains(systems, conclaveSystem)
}

func printDistanceHeader(w io.Writer, systems []string) {
	header := fmt.Sprintf("| %-6s | %-18s |", "RTT", "load")
	for _, system := range systems {
		header += fmt.Sprintf(" %-22s | %6s |", system+" ms (min–max)", "RTTs")
	}
	if comparesWithEtcd(systems) {
		header += " conclave ÷ etcd |"
	}
	rule := strings.Map(func(r rune) rune {
		if r == '|' {
			return r
		}
		return '-'
	}, header)
	fmt.Fprintf(w, "%s\n%s\n", header, rule)
}

// print prints the row in Markdown.
func (r distanceRow) print(w io.Writer, systems []string) {
	fmt.Fprintf(w, "| %-6s | %-18s |", r.rtt, r.load)
	for _, system := range systems {
		of := r.millis[system]
		digits := 1
		if median(of) >= 100 {
			digits = 0
		}
		spread := fmt.Sprintf("%.*f (%.*f–%.*f)", digits, median(of), digits, slices.Min(of), digits, slices.Max(of))
		fmt.Fprintf(w, " %-22s | %6.2f |", spread, median(of)/millis(r.rtt))
	}
	if comparesWithEtcd(systems) {
		fmt.Fprintf(w, " %15.2f |", pairedRatio(r.millis[conclaveSystem], r.millis[etcdSystem]))
	}
	fmt.Fprintln(w)
}
