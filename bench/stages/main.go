package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"
	"time"
)

type options struct {
	nodes     int
	rounds    int
	duration  time.Duration
	batch     int
	dir       string
	recording string
}

func main() {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1) // see meter.collect
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "stages:", err)
		os.Exit(1)
	}
}

func parseOptions(args []string) (o options, err error) {
	set := flag.NewFlagSet("stages", flag.ContinueOnError)
	set.IntVar(&o.nodes, "nodes", 100_000, "nodes of the Kubernetes cluster")
	set.IntVar(&o.rounds, "rounds", 5, "measured rounds, after one to warm up")
	set.DurationVar(&o.duration, "duration", time.Second, "a round has the writes of this much time, and ends with a compaction")
	set.IntVar(&o.batch, "batch", 100, "requests in one log entry; each entry is synced")
	set.StringVar(&o.dir, "dir", "", "directory for the log and the database, on the disk to measure (default: the temporary directory)")
	set.StringVar(&o.recording, "recording", "bench/recording.json", "requests of kube-apiserver, from bench record")

	switch err := set.Parse(args); {
	case err != nil:
		return o, err
	case set.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q: stages takes flags only", set.Arg(0))
	case o.nodes < 1000:
		return o, fmt.Errorf("-nodes %d: use 1000 or more", o.nodes)
	case o.rounds < 1:
		return o, fmt.Errorf("-rounds %d: use 1 or more", o.rounds)
	case o.duration < commitInterval:
		return o, fmt.Errorf("-duration %s: use %s or more", o.duration, commitInterval)
	case o.batch < 1 || o.batch > maxBatch:
		return o, fmt.Errorf("-batch %d: use 1 to %d", o.batch, maxBatch)
	}
	return o, nil
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	load, err := newLoad(o.recording, o.nodes)
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp(o.dir, "conclave-stages-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	p, err := openPipeline(dir, load, o.batch)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.close()) }()

	if err := p.fill(ctx, time.Duration(o.rounds+1)*o.duration); err != nil {
		return fmt.Errorf("create the objects: %w", err)
	}
	keys := p.machine.View().KV.Len()

	var rounds []costs
	for i := range o.rounds + 1 {
		c, err := p.round(ctx, o.duration)
		if err != nil {
			return fmt.Errorf("round %d: %w", i, err)
		}
		rounds = append(rounds, c)
	}

	fmt.Fprintf(out, "%d nodes, %d keys: %.0f writes/s and %.1f MB/s, in entries of %d requests.\n",
		o.nodes, keys, load.rate, float64(load.bytes)/load.seconds(load.writes)/1e6, o.batch)
	printTable(out, rounds[1:])
	return nil
}

func printTable(out io.Writer, rounds []costs) {
	fmt.Fprintf(out, "Seconds per second of this load: median (min–max) of %d rounds. The multiple is 1 / elapsed.\n\n", len(rounds))
	fmt.Fprintln(out, "| stage                                        | CPU                 | elapsed             | multiple on one core |")
	fmt.Fprintln(out, "|----------------------------------------------|---------------------|---------------------|----------------------|")
	for s, name := range stageNames {
		var cpu, elapsed []float64
		for _, r := range rounds {
			cpu = append(cpu, r[s].cpu)
			elapsed = append(elapsed, r[s].elapsed)
		}
		fmt.Fprintf(out, "| %-44s | %s | %s | %20.1f |\n", name, spread(cpu), spread(elapsed), 1/median(elapsed))
	}
}

func spread(values []float64) string {
	return fmt.Sprintf("%.3f (%.3f–%.3f)", median(values), slices.Min(values), slices.Max(values))
}

func median(values []float64) float64 {
	s := slices.Sorted(slices.Values(values))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}
