package overload_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/overload"
)

var fleetSize = flag.Int("fleet", 0, "the number of clients of a fleet; for TestCapacity, the most to try")

var fleetKinds = []overload.FleetKind{overload.Agents, overload.JSONWatches}

// The whole fleet uses the leader, and after the leader's death one other member, so each must have room for it.
func TestFleet(t *testing.T) {
	ctx := beginFleetSuite(t, "fleets")
	for _, kind := range fleetKinds {
		t.Run(string(kind), func(t *testing.T) {
			fleet, members := startFleet(ctx, t, kind, 3, overloadLimits.memory)
			defer requireSurvival(t, members)

			if err := fleet.Grow(*fleetSize); err != nil {
				t.Fatalf("only %d of %d clients were served: %v", fleet.Size(), *fleetSize, err)
			}
			testkit.Must(t, fleet.Notify())
			testkit.Must(t, fleet.Stampede())
			testkit.Must(t, fleet.AdmitOther())

			members[fleet.Member()].kill()
			killed := time.Now()
			retries, err := fleet.Reconnect((fleet.Member() + 1) % len(members))
			testkit.Must(t, err)
			t.Logf("%d clients resumed after %.1f s and %d retries", fleet.Size(), time.Since(killed).Seconds(), retries)

			testkit.Must(t, fleet.Notify())
			testkit.Must(t, fleet.AdmitOther())
		})
	}
}

// TestCapacity adds clients to one member until the first of them fails. conclave must keep serving the others.
func TestCapacity(t *testing.T) {
	ctx := beginFleetSuite(t, "capacity")
	for _, mib := range []int{512, 1024} {
		for _, kind := range fleetKinds {
			t.Run(fmt.Sprintf("%s-%dMiB", kind, mib), func(t *testing.T) { measureCapacity(ctx, t, kind, mib<<20) })
		}
	}
}

func measureCapacity(ctx context.Context, t *testing.T, kind overload.FleetKind, memory int) {
	fleet, members := startFleet(ctx, t, kind, 1, memory)
	failure := fleet.Grow(*fleetSize)
	testkit.Must(t, ctx.Err())
	if fleet.Size() == 0 {
		t.Fatalf("no client was served: %v", failure)
	}
	if failure == nil {
		t.Logf("%s served all %d clients; its capacity is higher", *system, fleet.Size())
	} else {
		t.Logf("%s served %d clients, and then: %v", *system, fleet.Size(), failure)
	}

	if *system == "etcd" {
		time.Sleep(time.Second) // clients notice an exit before the monitor does
		stopAndReport(members[0])
		return // etcd does not guarantee this
	}
	defer requireSurvival(t, members)
	testkit.Must(t, fleet.Notify())
	testkit.Must(t, fleet.AdmitOther())
}

// beginFleetSuite returns a context that an interrupt cancels, so that the test still removes its cgroups.
func beginFleetSuite(t *testing.T, suite string) context.Context {
	if *fleetSize == 0 {
		testkit.SkipForSuite(t, suite, "needs memory cgroups and thousands of connections")
	}
	testkit.SkipUnlessLinux(t, "needs memory cgroups")
	if systems[*system] == nil {
		t.Fatalf("unknown system %q; use conclave or etcd", *system)
	}

	ctx, restoreSignals := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, restoreSignals) // a second signal kills the test
	return ctx
}

// startFleet starts members that are limited only by their memory, and returns an empty fleet of theirs.
func startFleet(ctx context.Context, t *testing.T, kind overload.FleetKind, count, memory int) (*overload.Fleet, []*member) {
	testkit.Must(t, ctx.Err())
	var files syscall.Rlimit
	testkit.Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	if needed := *fleetSize * 5 / 4; int(files.Cur) < needed {
		t.Fatalf("%d clients need a limit of %d file descriptors, but it is %d", *fleetSize, needed, files.Cur)
	}

	output := newOutputDir(t, filepath.Join(t.Name(), *system))
	var members []*member
	for i := range count {
		m := newMember(t, fmt.Sprint("m", i+1), output, limits{memory: memory, descriptors: int(files.Cur)})
		if m.cgroup == nil {
			t.Fatal("fleets need real memory cgroups")
		}
		m.Env = append(m.Env, "GOGC=") // the test's own setting must not change a capacity
		members = append(members, m)
	}
	target := systems[*system](t.Context(), t, members)

	ctx, disconnect := context.WithCancel(ctx)
	t.Cleanup(disconnect)
	return overload.NewFleet(ctx, t, target, kind), members
}

func stopAndReport(m *member) {
	m.kill()
	m.logf("%d exits; peak of %d MiB and %d descriptors", m.exits, m.peakMemory>>20, m.peakDescriptors)
}

func requireSurvival(t *testing.T, members []*member) {
	for _, m := range members {
		stopAndReport(m)
		if m.exits > 0 {
			t.Errorf("%s exited or passed its memory limit %d times", m.Name, m.exits)
		}
	}
}
