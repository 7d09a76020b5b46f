package overload_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/overload"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	system   = flag.String("system", "", "what to overload: conclave or etcd")
	seed     = flag.Uint64("seed", 0, "the seed of the mix; 0 chooses one")
	duration = flag.Duration("duration", 0, "how long the loads run; each runs at least once")
	only     = flag.String("loads", "", "the loads to run, separated by commas; empty for all")
	dataMB   = flag.Int("data-mb", 100, "megabytes to store for the lists")
	enforce  = flag.Bool("cgroup", true, "enforce the memory limit with a cgroup, if the host allows it")
)

func TestMain(m *testing.M) {
	debug.SetMemoryLimit(1500 << 20) // bounds the clients' garbage, whatever GOGC is
	os.Exit(testkit.RunOnDisk(m))
}

func TestOverload(t *testing.T) {
	if *system == "" {
		testkit.SkipForSuite(t, "overload-short", "needs all processors for a minute")
	}
	testkit.SkipUnlessLinux(t, "reads the members' memory from /proc")
	testkit.SkipUnderRace(t, "the clients are too slow to overload a member")

	start, known := systems[*system]
	if !known {
		t.Fatalf("unknown system %q; use conclave or etcd", *system)
	}
	options := overload.Options{
		Seed: cmp.Or(*seed, 1+rand.Uint64N(1e6)), Duration: *duration, DataMB: *dataMB,
		Loads: strings.Fields(strings.ReplaceAll(*only, ",", " ")),
	}
	t.Logf("to repeat this run: make overload SYSTEM=%s SEED=%d DURATION=%v DATA_MB=%d LOADS=%s",
		*system, options.Seed, *duration, *dataMB, *only)

	interruptible, restoreSignals := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(interruptible, restoreSignals) // a second signal kills the test

	output := newOutputDir(t, *system)
	var members []*member
	for _, name := range []string{"m1", "m2", "m3"} {
		members = append(members, newMember(t, name, output, overloadLimits))
	}

	ctx, cancel := context.WithCancel(t.Context())
	stop := func() {
		cancel()
		for _, m := range members {
			m.running.Wait()
		}
	}
	defer stop()

	target := start(ctx, t, members)
	root := target.TLS("root")
	for _, m := range members {
		m.running.Go(func() { m.saveProfiles(ctx, root) })
	}
	result := overload.Run(interruptible, t, target, options)
	stop()

	table := formatTable(members, result)
	t.Logf("\n%s", table)
	testkit.Must(t, os.WriteFile(filepath.Join(output, "result.md"), []byte(table), 0o600))

	report := t.Errorf
	if target.Etcd {
		report = t.Logf // etcd does not guarantee this
	}
	for _, m := range members {
		if m.exits > 0 {
			report("%s exited or passed its memory limit %d times", m.Name, m.exits)
		}
	}
	for _, problem := range result.Problems() {
		report("%s", problem)
	}
}

// newOutputDir replaces the directory of the previous run with that name.
func newOutputDir(t *testing.T, name string) string {
	top, err := testproc.Repository()
	testkit.Must(t, err)
	dir := filepath.Join(top, "bin", "overload", name)
	testkit.Must(t, os.RemoveAll(dir))
	testkit.Must(t, os.MkdirAll(dir, 0o755))
	t.Logf("logs and heap profiles are in %s", dir)
	return dir
}

func formatTable(members []*member, result *overload.Result) string {
	var exits, memory, descriptors int
	limit := "cgroup"
	for _, m := range members {
		exits += m.exits
		memory = max(memory, m.peakMemory)
		descriptors = max(descriptors, m.peakDescriptors)
		if m.cgroup == nil {
			limit = "GOMEMLIMIT"
		}
	}

	var table strings.Builder
	fmt.Fprintf(&table, "| | %s |\n|---|---|\n", *system)
	fmt.Fprintf(&table, "| Exits of members | %d |\n", exits)
	fmt.Fprintf(&table, "| Peak anonymous memory (%s of %d MiB) | %d MiB |\n", limit, overloadLimits.memory>>20, memory>>20)
	fmt.Fprintf(&table, "| Peak file descriptors | %d |\n", descriptors)
	for _, row := range result.Rows() {
		fmt.Fprintf(&table, "| %s | %v |\n", row.Title, row.Count)
	}
	return table.String()
}
