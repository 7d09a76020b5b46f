package restores_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// awaitDoctor waits until the doctor on a host prints all texts in the line of a check.
func (f *fleet) awaitDoctor(m *testproc.Member, check string, texts ...string) {
	f.t.Helper()
	command := slices.Concat([]string{testproc.Binary(f.t), "doctor"}, m.Flags(), f.settingsOf(m))
	testkit.UntilNoError(f.t, time.Minute, "the doctor to say "+texts[0], func() error {
		out, _ := testproc.Try(m.Home, "", command...)
		for line := range strings.Lines(out) {
			lacks := func(text string) bool { return !strings.Contains(line, text) }
			if !lacks(" "+check+" ") && !slices.ContainsFunc(texts, lacks) {
				return nil
			}
		}
		return errors.New(out)
	})
}

func TestDoctor_forgottenHost(t *testing.T) {
	f := newFleet(t, 3)
	f.start(f.Members...)
	f.AwaitReady()
	written := f.writeAndShip()

	forgotten := f.Members[2]
	f.Kill()
	f.restore(f.Members[:2])
	f.awaitDoctor(forgotten, "membership", "left out of a restore", "failed", `run "conclave restore`)
	f.start(forgotten)
	f.Members[0].Proc.AwaitOutput(time.Minute, "the old cluster still runs")
	f.awaitDoctor(forgotten, "membership", "left out of a restore", "failed")

	f.Kill(forgotten)
	f.restore(f.Members[2:])
	f.wantRestored(written, f.Members...)
	f.awaitDoctor(forgotten, "membership", "of cluster", "ok ")
}

// A host that waits in a restore may keep its peer port closed, like the second one here.
func TestDoctor_restoreExplainsItsEffects(t *testing.T) {
	testkit.SkipIfShort(t, "TestDoctor_forgottenHost starts the same goroutines")
	f := newFleet(t, 3)
	f.start(f.Members...)
	f.AwaitReady()
	f.writeAndShip()

	waiting, forgotten := f.Members[0], f.Members[2]
	f.Kill()
	f.restore(f.Members[:1])
	f.awaitDoctor(forgotten, "members", "connection refused", "waiting in a restore; see the check membership first\n")
	f.awaitDoctor(forgotten, "service", "no member is serving: see the check membership first\n")

	f.start(forgotten)
	f.awaitDoctor(forgotten, "leader", "no quorum", "are required; see the check membership first\n")
	f.awaitDoctor(waiting, "members", "connection refused", "waiting in a restore; see the check membership first\n")
}

func TestDoctor_addedHost(t *testing.T) {
	f := newFleet(t, 3)
	f.start(f.Members...)
	f.AwaitReady()

	added := f.Members[2]
	added.Proc.Stop()
	f.Members[0].Retry("removed", testproc.Binary(t), "member", "remove", added.Name)
	f.Members[0].Retry("added", testproc.Binary(t), "member", "add", added.Name, "--peer-urls", added.PeerURL(), "--learner")

	reset := slices.Concat([]string{testproc.Binary(t), "reset", "--yes"}, added.Flags(), f.settingsOf(added))
	testproc.Run(t, added.Home, reset...)
	f.awaitDoctor(added, "membership", "added, but never started", "ok ")
}

func TestDoctor_neverStartedHost(t *testing.T) {
	f := newFleet(t, 3)
	f.start(f.Members[:2]...)
	f.awaitDoctor(f.Members[2], "membership", "never started", "ok ")
	f.awaitDoctor(f.Members[0], "members", "has never started", "failed")

	f.start(f.Members[2])
	f.AwaitReady()
	f.Kill(f.Members[2])
	f.awaitDoctor(f.Members[0], "members", "): connection refused", "start that member")
}

func TestDoctor_removedHost(t *testing.T) {
	f := newFleet(t, 3)
	f.useAutopilot()
	f.start(f.Members...)
	f.AwaitReady()

	removed := f.Members[2]
	removed.Proc.Stop() // autopilot would add a running host again
	f.Members[0].Retry("removed", testproc.Binary(t), "member", "remove", removed.Name)
	f.awaitDoctor(removed, "membership", "was removed from cluster")

	// Without its data, only the host record shows that it was a member.
	reset := slices.Concat([]string{testproc.Binary(t), "reset", "--yes"}, removed.Flags(), f.settingsOf(removed))
	testproc.Run(t, removed.Home, reset...)
	f.awaitDoctor(removed, "membership", "was removed from cluster")
}

// Hosts that wait for the old cluster from their first moment must respond too, or they look like stopped members.
func TestDoctor_forgottenHostKeepsRunning(t *testing.T) {
	testkit.SkipIfShort(t, "TestDoctor_forgottenHost starts the same goroutines")
	f := newFleet(t, 3)
	f.start(f.Members...)
	f.AwaitReady()
	f.writeAndShip()

	stopped, forgotten := f.Members[:2], f.Members[2]
	f.Kill(stopped...)
	testkit.Until(t, "the last member to lose its leader", func() bool {
		out, _ := f.tryRestore(stopped[0])
		return strings.Contains(out, "the old cluster still runs")
	})
	f.restore(stopped)
	f.awaitDoctor(forgotten, "membership", "left out of a restore", "failed")
}
