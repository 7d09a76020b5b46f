package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/conclave-kv/conclave/test/testproc"
)

// commandRuns is how often a command runs in each round.
const commandRuns = 11

// commandRows measure what scripts and health checks pay for each call of conclave or etcdctl.
var commandRows = []reportRow{
	{name: "command", systems: bothSystems, adjust: withOneKey, onCluster: commandCosts, lines: []reportLine{
		{label: "CPU of the command `version`, ms", digits: 1, target: target{limit: 2}},
		{label: "CPU of the command `endpoint health`, ms", value: 1, digits: 1},
	}},
}

// withOneKey saves the time to fill a cluster whose keys are not read.
func withOneKey(o *options) { o.keys, o.conns = 1, o.members }

func commandCosts(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	program := k.binary
	if k.system == etcdSystem {
		program = filepath.Join(filepath.Dir(b.etcd), "etcdctl")
	}
	version, err := commandCPU(ctx, program, "version")
	if err != nil {
		return nil, err
	}
	health, err := commandCPU(ctx, program, append(k.rootFlags(), "endpoint", "health")...)
	return []float64{version, health}, err
}

// commandCPU returns the median CPU time of a command, user and system, in milliseconds.
func commandCPU(ctx context.Context, program string, args ...string) (float64, error) {
	var used []float64
	for range commandRuns {
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Env = testproc.Environ() // without GOGC
		if out, err := cmd.CombinedOutput(); err != nil {
			return 0, fmt.Errorf("%s: %w: %s", cmd, err, out)
		}
		used = append(used, millis(cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()))
	}
	return median(used), nil
}
