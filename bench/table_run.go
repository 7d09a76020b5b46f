package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// runReport measures every row of the comparison in one run, and writes a table and two charts.
func runReport(ctx context.Context, args []string) error {
	var out string
	var leasesAndLists, forming bool
	o, err := parseOptions("report", defaults{systems: strings.Join(withBare, ","), rounds: 5, duration: 2 * time.Second, more: func(set *flag.FlagSet, o *options) {
		recommendedFlag(set, o)
		set.BoolVar(&leasesAndLists, "leases-and-lists", false, "measure lease renewals and lists instead of the main loads")
		set.BoolVar(&forming, "forming", false, "measure how fast a cluster forms instead of the main loads; needs root or user namespaces")
		set.DurationVar(&o.fsyncDelay, "fsync-delay", 0, "time added to every fsync of every server; needs root and FUSE")
		set.StringVar(&out, "out", "", "directory for table.md, cost.svg and throughput.svg (required)")
		set.StringVar(&o.loads, "rows", "", "rows to measure, comma separated (default: all); the same as -loads")
		set.IntVar(&o.state, "state", 1024, "MiB of values that the cluster holds in row install")
		set.IntVar(&o.clients, "clients", 20, "clients that write in row install")
		set.IntVar(&o.nodes, "nodes", 100_000, "nodes of the Kubernetes cluster, of which the cluster rows run a part")
		o.warmup = 500 * time.Millisecond
		set.Lookup("warmup").DefValue = o.warmup.String()
	}}, args)
	if err != nil {
		return err
	}
	if o.mtls || o.mtlsOnly != "" {
		return errors.New("report does not take -mtls or -mtls-only; use go run ./bench run")
	}

	rows := reportRows
	if o.recommended {
		rows = recommendedRows
	}
	if leasesAndLists {
		rows = slices.Concat(renewalRows, listRows)
	}
	if forming {
		rows = formingRows
	}
	rows, err = choose(o.loads, rows, func(r reportRow) string { return r.name })
	if err != nil {
		return err
	}

	if out == "" {
		return errors.New("-out is required: set it to the directory for the results")
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return fmt.Errorf("-out %q: %w", out, err)
	}

	if forming {
		if !slices.Contains(o.systems, conclaveSystem) || o.recommended || o.needsDisks() {
			return errors.New("-forming needs conclave in -systems, and does not take -recommended or -fsync-delay")
		}
		if err := enterPrivateNetwork(); err != nil {
			return err
		}
	}

	return withBench(ctx, o, func(ctx context.Context, b *bench) error { return b.report(ctx, rows, out) })
}

// report measures the rows, and rewrites the files after each. It continues after a row fails.
func (b *bench) report(ctx context.Context, rows []reportRow, out string) (err error) {
	t := table{earlier: b.earlier != ""}
	if t.heading, err = b.describe(ctx); err != nil {
		return err
	}
	if b.certs, err = newCerts(b.dir); err != nil {
		return fmt.Errorf("generate certificates: %w", err)
	}
	b.killAtStop = true

	var failures []error
	for _, row := range rows {
		began := time.Now()
		result := rowResult{reportRow: row, earlier: t.earlier}
		err := b.isolated(ctx, b.dir, func(ctx context.Context, b *bench) (err error) {
			result.rounds, err = b.measureRow(ctx, row)
			return err
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			result.failed = true
			failures = append(failures, fmt.Errorf("row %s: %w", row.name, err))
			fmt.Fprintln(os.Stderr, failures[len(failures)-1])
		}

		t.rows = append(t.rows, result)
		fmt.Printf("\n%s%s\n%s took %.0f s\n\n", t.header(), result.markdown(), row.name, time.Since(began).Seconds())
		for name, text := range t.files() {
			if err := os.WriteFile(filepath.Join(out, name), []byte(text), 0o644); err != nil {
				return err
			}
		}
	}
	return errors.Join(failures...)
}

// measureRow measures the systems of a row in turn. It returns the values of each round by system.
func (b *bench) measureRow(ctx context.Context, row reportRow) (map[string][][]float64, error) {
	if row.adjust != nil {
		row.adjust(&b.options)
	}
	systems := slices.DeleteFunc(slices.Clone(row.systems), func(s string) bool {
		system, _ := startedAs(s)
		return !slices.Contains(b.systems, system)
	})
	if b.earlier != "" {
		systems = append(systems, earlierSystem)
	}
	fill := row.fill
	if fill == nil {
		fill = (*bench).fill
	}

	clusters := map[string]*cluster{}
	for _, s := range systems {
		if row.onCluster == nil {
			break
		}

		system, flags := startedAs(s)
		b.noBackupOrAudit = s == noBackupOrAudit
		k, err := b.startCluster(ctx, system, flags...)
		if err != nil {
			return nil, err
		}
		if err := fill(b, ctx, k); err != nil {
			return nil, err
		}
		clusters[s] = k
	}

	rounds := map[string][][]float64{}
	for round := range b.rounds {
		for _, s := range systems {
			var values []float64
			var err error
			if row.onCluster != nil {
				values, err = row.onCluster(ctx, b, clusters[s], uint64(round))
			} else {
				values, err = row.standalone(ctx, b, s)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", s, err)
			}

			fmt.Printf("%s, round %d, %s: %.2f\n", row.name, round+1, s, values)
			rounds[s] = append(rounds[s], values)
		}
	}
	return rounds, nil
}

// startedAs returns the system and the flags that start one of a row's systems.
func startedAs(name string) (system string, flags []string) {
	switch name {
	case noBackupOrAudit:
		return conclaveSystem, nil
	case grpcGo:
		return conclaveSystem, []string{"--client-server", "grpc"}
	}
	return name, nil
}

// describe returns the heading of the table: the machine and the settings of the run.
func (b *bench) describe(ctx context.Context) (string, error) {
	fsync, err := fsyncMillis(b.dir)
	if err != nil {
		return "", fmt.Errorf("measure fsync in -dir: %w", err)
	}

	cpus, cpuErr := os.ReadFile("/proc/cpuinfo")
	memory, memoryErr := os.ReadFile("/proc/meminfo")
	if err := errors.Join(cpuErr, memoryErr); err != nil {
		return "", err
	}
	var kib float64
	if _, err := fmt.Sscan(valueOf(memory, "MemTotal"), &kib); err != nil {
		return "", fmt.Errorf("read MemTotal in /proc/meminfo: %w", err)
	}

	versions := runtime.Version()
	if slices.Contains(b.systems, etcdSystem) {
		text, err := exec.CommandContext(ctx, b.etcd, "--version").Output()
		if err != nil {
			return "", fmt.Errorf("%s --version: %w", b.etcd, err)
		}
		versions += ", etcd " + valueOf(text, "etcd Version")
	}
	if b.recommended {
		versions += ", with `-recommended`"
	}
	if b.flags != "" {
		versions += ", conclave with `" + b.flags + "`"
	}

	return fmt.Sprintf("Machine: %s, %d cores, %.1f GiB of memory, fsync of 4 KiB in %.2f ms. Versions: %s.\n\n"+
		"The three members and the load share the machine. Rounds: %d, `-duration %s`, `-value %d`, `-state %d`, `-nodes %d`.\n"+
		"Values are medians. A ratio is the median of the ratios within each round. The lowest and the highest are in parentheses.\n",
		valueOf(cpus, "model name"), runtime.NumCPU(), kib/(1<<20), fsync, versions, b.rounds, b.duration, b.value, b.state, b.nodes), nil
}

// valueOf returns the value in the first line of the form "name: value".
func valueOf(text []byte, name string) string {
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return "unknown"
}
