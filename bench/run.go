package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

// workload is one load of the comparison.
type workload struct {
	name    string
	op      string
	clients int
	leader  bool // all clients at the leader; otherwise spread over the members
	writers int  // further clients, which put meanwhile and are not measured
	pace    int  // requests per second of all clients together; 0: no limit
}

// appliesTo reports whether a system can serve the load.
func (s workload) appliesTo(system string) bool { return system != bareSystem || s.op == opPut }

// workloads are the loads, in the order they run.
var workloads = []workload{
	{name: "steady-500", op: opPut, clients: 30, pace: 500},
	{name: "put-1", op: opPut, clients: 1, leader: true},
	{name: "put-100", op: opPut, clients: 100, leader: true},
	{name: "put-1000", op: opPut, clients: 1000},
	{name: "get-1", op: opGet, clients: 1, leader: true},
	{name: "get-1000", op: opGet, clients: 1000},
	{name: "get-100-put-100", op: opGet, clients: 100, writers: 100},
}

// bench is one run: the started systems, and what they share.
type bench struct {
	options
	dir         string
	self        string            // this program, for the processes of loads, and of the systems empty and bare
	binaries    map[string]string // by system
	diskProgram string            // program of test/external/faultfs; empty: members use the real disk
	certs       *certs
	clusters    []*cluster
	killAtStop  bool                    // see cluster.killAtStop
	fail        context.CancelCauseFunc // ends the run
}

// runLoads measures every load on every system, in rounds.
func runLoads(ctx context.Context, args []string) error {
	o, err := parseOptions("run", defaults{systems: "etcd,conclave,empty,bare", rounds: 5, duration: 4 * time.Second, more: func(set *flag.FlagSet, o *options) {
		recommendedFlag(set, o)
		set.DurationVar(&o.fsyncDelay, "fsync-delay", 0, "time added to every fsync of every server; needs root and FUSE")
	}}, args)
	if err != nil {
		return err
	}
	if o.secured(bareSystem) {
		if o.systems = slices.DeleteFunc(o.systems, func(s string) bool { return s == bareSystem }); len(o.systems) == 0 || o.mtlsOnly != "" {
			return errors.New("system bare does not support TLS; run it without -mtls and -mtls-only")
		}
	}
	chosen, err := choose(o.loads, workloads, func(s workload) string { return s.name })
	if err != nil {
		return err
	}
	return withFilled(ctx, o, func(ctx context.Context, b *bench) error { return b.measure(ctx, chosen) })
}

// choose returns the loads that -loads names, or all loads without a name.
func choose[L any](names string, loads []L, nameOf func(L) string) ([]L, error) {
	if names == "" {
		return loads, nil
	}
	var chosen []L
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(loads, func(l L) bool { return nameOf(l) == name })
		if i < 0 {
			var known []string
			for _, l := range loads {
				known = append(known, nameOf(l))
			}
			return nil, fmt.Errorf("-loads %q: unknown load; use %s", name, strings.Join(known, ", "))
		}
		chosen = append(chosen, loads[i])
	}
	return chosen, nil
}

// withFilled is withBench with all systems started and filled.
func withFilled(ctx context.Context, o options, measure func(context.Context, *bench) error) error {
	return withBench(ctx, o, func(ctx context.Context, b *bench) error {
		if err := b.startAll(ctx); err != nil {
			return err
		}
		for _, k := range b.clusters {
			if err := b.fill(ctx, k); err != nil {
				return err
			}
		}
		return measure(ctx, b)
	})
}

// withBench builds the programs, runs the measurement, and then stops and removes everything,
// even after an error.
func withBench(ctx context.Context, o options, measure func(context.Context, *bench) error) error {
	return (&bench{options: o}).isolated(ctx, o.dir, func(ctx context.Context, b *bench) error {
		if err := b.prepare(ctx); err != nil {
			return err
		}
		return measure(ctx, b)
	})
}

// isolated runs a measurement on a copy of the bench with its own clusters, in a new directory
// under parent, and then stops and removes them. A failure cancels only this measurement.
func (b *bench) isolated(ctx context.Context, parent string, measure func(context.Context, *bench) error) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	b = new(*b)
	b.clusters = nil
	b.fail = fail
	if b.dir, err = os.MkdirTemp(parent, "conclave-bench-"); err != nil {
		return fmt.Errorf("-dir %q: %w", parent, err)
	}
	defer os.RemoveAll(b.dir)
	defer func() {
		for _, k := range b.clusters {
			k.stop()
		}
	}()
	return orCause(ctx, measure(ctx, b))
}

// orCause returns the reason why everything was stopped, if there is one: err is then only a
// consequence.
func orCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// prepare builds the programs that are needed.
func (b *bench) prepare(ctx context.Context) (err error) {
	if b.self, err = os.Executable(); err != nil {
		return err
	}

	if b.mtls || b.mtlsOnly != "" {
		if b.certs, err = newCerts(b.dir); err != nil {
			return fmt.Errorf("make certificates: %w", err)
		}
	}
	if b.needsDisks() {
		if b.diskProgram, err = faultdisk.Build(ctx, ".", b.dir); err != nil {
			return fmt.Errorf("%w (run this from the top of the repository)", err)
		}
	}

	b.binaries = map[string]string{etcdSystem: b.etcd, conclaveSystem: b.conclave, earlierSystem: b.earlier, emptySystem: b.self, bareSystem: b.self}
	if slices.Contains(b.systems, conclaveSystem) && b.conclave == "" {
		if b.binaries[conclaveSystem], err = testproc.FindBinary(); err != nil {
			return err
		}
	}
	return b.printMachine()
}

// startAll starts every system; they run at the same time.
func (b *bench) startAll(ctx context.Context) error {
	for _, system := range b.systems {
		if _, err := b.startCluster(ctx, system); err != nil {
			return err
		}
	}
	return nil
}

// fill writes every key once, so that gets find values.
func (b *bench) fill(ctx context.Context, k *cluster) error {
	spec := b.spec(k, opFill, 100)
	spec.Endpoints = k.endpoints()
	_, err := b.drive(ctx, k, spec)
	return err
}

func (b *bench) spec(k *cluster, op string, clients int) loadSpec {
	spec := loadSpec{
		Op: op, Clients: clients, Conns: b.conns, Warmup: b.warmup, Duration: b.duration,
		Keys: b.keys, Value: b.value, Pids: k.pids(),
	}
	if k.certs != nil {
		spec.CA = k.certs.ca
		spec.Cert = k.certs.cert
		spec.Key = k.certs.key
	}
	return spec
}

// measure runs each load in rounds of all systems. It prints the rows of a load after its last
// round.
func (b *bench) measure(ctx context.Context, chosen []workload) error {
	printHeader()
	for _, s := range chosen {
		results := map[string][]loadResult{}
		for round := range b.rounds {
			for _, k := range b.clusters {
				if !s.appliesTo(k.system) {
					continue
				}

				result, err := b.once(ctx, k, s, uint64(round))
				if err != nil {
					return err
				}
				results[k.system] = append(results[k.system], result)
			}
		}

		printRows(s, b.systems, results)
	}
	return nil
}

// once measures one load on one system. The seed determines the keys.
func (b *bench) once(ctx context.Context, k *cluster, s workload, seed uint64) (loadResult, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return loadResult{}, err
	}
	spec := b.spec(k, s.op, s.clients)
	spec.Seed = seed
	spec.Writers = s.writers
	spec.Pace = s.pace
	spec.FromDue = s.pace > 0
	spec.Endpoints = k.endpoints()
	if s.leader {
		spec.Endpoints = []string{leader.client}
	}
	return b.drive(ctx, k, spec)
}

// drive runs one load in a separate process, so that this process's garbage collection and
// scheduling do not affect it.
func (b *bench) drive(ctx context.Context, k *cluster, spec loadSpec) (loadResult, error) {
	var result loadResult
	input, err := json.Marshal(spec)
	if err != nil {
		return result, err
	}

	ctx, cancel := context.WithTimeout(ctx, spec.Warmup+spec.Duration+2*time.Minute)
	defer cancel()
	var out, complaint bytes.Buffer
	cmd := exec.CommandContext(ctx, b.self, "load")
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stdout = &out
	cmd.Stderr = &complaint
	cmd.SysProcAttr = testproc.DieWithParent()
	if err := cmd.Run(); err != nil {
		return result, fmt.Errorf("load %s on %s: %w: %s", spec.Op, k.system, err, strings.TrimSpace(complaint.String()))
	}

	if err := json.Unmarshal(out.Bytes(), &result); err != nil {
		return result, fmt.Errorf("load %s on %s: read its result: %w", spec.Op, k.system, err)
	}
	return result, nil
}
