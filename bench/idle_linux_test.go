package main

import (
	"context"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The test prints what three idle members use in the recommended configuration. Its limit detects
// a busy loop. It applies to CPU time, which does not grow while other processes delay the members.
func TestIdle_cost(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipUnderRace(t, "the detector multiplies the CPU time")
	t.Parallel()

	o, err := parseOptions("run", defaults{systems: conclaveSystem, rounds: 1, duration: time.Second, more: recommendedFlag},
		[]string{"-recommended", "-dir=" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}

	err = withBench(t.Context(), o, func(ctx context.Context, b *bench) error {
		if err := b.startAll(ctx); err != nil {
			return err
		}
		return checkIdleCost(t, b.clusters[0].pids())
	})
	if err != nil {
		t.Fatal(err)
	}
}

func checkIdleCost(t *testing.T, pids []int) error {
	const maxPercent = 20 // of a core, for all members together

	began := time.Now()
	before, err := cpuOfAll(pids)
	if err != nil {
		return err
	}
	time.Sleep(5 * time.Second)
	after, err := cpuOfAll(pids)
	if err != nil {
		return err
	}

	percent := 100 * (after - before) / time.Since(began).Seconds()
	t.Logf("%d members use %.1f %% of a core", len(pids), percent)
	if percent > maxPercent {
		t.Errorf("idle members use more than %d %% of a core", maxPercent)
	}

	for _, pid := range pids {
		used, err := memoryOf(pid)
		if err != nil {
			return err
		}
		t.Logf("process %d has %.0f MiB resident", pid, used.now)
	}
	return nil
}
