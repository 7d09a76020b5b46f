//go:build interop

package cluster_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

var installCrashes = flag.Int("installcrashes", 3, "how many steps of an install TestDiskRoot_installCrash... crashes at, spread over all; 0: every one")

// Power fails at each step of a snapshot install: a write, sync or rename on the member's disk, counted from its
// start. After a restart, the member's data must be complete and consistent.
func TestDiskRoot_installCrashAtEveryStep(t *testing.T) {
	t.Parallel()
	random := seededRand(t)
	g := newDiskGroup(t, conclave, "-forget")
	g.Launch("--snapshot-count", "100", "--snapshot-catchup-entries", "10")
	g.AwaitReady()
	b := newLaggingMember(t, g)

	steps := b.countDiskChanges(t)
	stride := 1
	if *installCrashes > 0 {
		stride = max(1, steps / *installCrashes)
	}
	t.Logf("an install takes %d changes of the disk, from the member's start until it serves; crashing at every %d.", steps, stride)

	for k := 1 + random.IntN(stride); k <= steps; k += stride {
		b.crashAt(t, k, random)
		if t.Failed() {
			t.Fatalf("with the crash at step %d", k)
		}
	}

	b.reset(t)
	b.m.Launch()
	b.m.AwaitReady()
	wantSameOnDisk(t, g.group)
}

// laggingMember is a member that needs a snapshot install after each reset.
type laggingMember struct {
	g     *diskGroup
	m     *member
	saved string // what its disk held when it stopped
	acked testproc.Writes
}

// newLaggingMember stops a member, and writes until the others have truncated the log entries that it needs.
func newLaggingMember(t *testing.T, g *diskGroup) *laggingMember {
	t.Helper()
	l := g.StartLoad(heavyLoadPause)
	l.AwaitWrites(t, outageLimit, 80)

	leader := g.AwaitLeader()
	b := &laggingMember{g: g, m: g.other(leader)}
	b.m.Proc.Stop()
	status, err := g.client(leader).Status(t.Context(), leader.ClientURL())
	if err != nil {
		t.Fatal(err)
	}

	testkit.UntilNoError(t, 2*time.Minute, "the logs to be truncated", func() error {
		for _, m := range g.Members {
			if first := firstIndex(m); m != b.m && first <= status.RaftIndex+truncationMargin {
				return fmt.Errorf("%s has entries from %d, and %s stopped by %d", m.Name, first, b.m.Name, status.RaftIndex)
			}
		}
		return nil
	})

	l.Stop()
	b.acked = l.Acknowledged()
	b.saved = filepath.Join(g.Dir, "saved")
	mustRun(t, "", "cp", "-a", b.backing(), b.saved)
	return b
}

// truncationMargin allows for entries that a stopped member has, but that were not yet committed.
const truncationMargin = 2 * testproc.LoadWriters

var truncatedLine = regexp.MustCompile(`"first-index":(\d+).*truncated the log`)

// firstIndex returns where the member's log begins after its latest truncation, or 0.
func firstIndex(m *member) (first uint64) {
	for _, match := range truncatedLine.FindAllStringSubmatch(m.Proc.Output(), -1) {
		first, _ = strconv.ParseUint(match[1], 10, 64) // only digits match
	}
	return first
}

func (b *laggingMember) backing() string { return filepath.Join(b.m.Home, "backing") }

// reset puts the member's disk back to where it was when it needed an install.
func (b *laggingMember) reset(t *testing.T) {
	t.Helper()
	b.m.Proc.Kill()
	b.g.remount(b.m, func() {
		if err := os.RemoveAll(b.backing()); err != nil {
			t.Fatal(err)
		}
		mustRun(t, "", "cp", "-a", b.saved, b.backing())
	})
}

// countDiskChanges lets the member catch up once, and returns the number of changes to its disk.
func (b *laggingMember) countDiskChanges(t *testing.T) int {
	t.Helper()
	b.reset(t)
	b.m.Launch()
	b.m.AwaitReady()
	if text := b.m.Proc.Output(); !strings.Contains(text, installedMessage) {
		t.Fatalf("%s caught up without an install:\n%s", b.m.Name, tail(text, 20))
	}
	n, err := b.g.disks[b.g.index(b.m)].Count()
	if err != nil {
		t.Fatal(err)
	}
	return int(n)
}

// installedMessage is in the log of a member that has received another's state.
const installedMessage = "installed"

// crashAt simulates a power failure at the k-th change to the disk.
func (b *laggingMember) crashAt(t *testing.T, k int, random *rand.Rand) {
	t.Helper()
	b.reset(t)
	b.put(t, fmt.Sprintf("k/step/%05d", k))

	disk := b.g.disks[b.g.index(b.m)]
	b.g.diskCommand(b.m, "stop", k)
	b.m.Launch()
	reached := b.awaitStop(t, disk)
	b.m.Proc.Kill()
	b.g.crashDisk(b.m, random)

	b.m.Launch()
	b.m.AwaitReady()
	b.acked.Verify(t, fmt.Sprintf("%s after a crash at step %d (reached: %t)", b.m.Name, k, reached), b.g.client(b.m), clientv3.WithSerializable())
}

// put writes one more key that the member must get.
func (b *laggingMember) put(t *testing.T, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	resp, err := b.g.client(b.g.other(b.m)).Put(ctx, key, key)
	if err != nil {
		t.Fatal(err)
	}
	b.acked = append(b.acked, testproc.Write{Key: key, Revision: resp.Header.Revision})
}

// awaitStop waits until the disk has stopped at the crash point. It returns false if the member becomes ready
// first.
func (b *laggingMember) awaitStop(t *testing.T, disk *faultdisk.Disk) (stopped bool) {
	t.Helper()
	testkit.UntilNoError(t, serveTimeout, b.m.Name+" to come to a stop", func() error {
		var err error
		if stopped, err = disk.Stopped(); err != nil || stopped {
			return err
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err = b.g.client(b.m).Get(ctx, "nothing")
		return err
	})
	return stopped
}
