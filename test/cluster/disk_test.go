//go:build interop

package cluster_test

import (
	"flag"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	diskCrashes = flag.Int("diskcrashes", 1, "how often TestDiskRoot_crash... lets the leader's disk forget, and everybody's")
	diskHangs   = flag.Int("diskhangs", 1, "how often TestDiskRoot_leaderHangs hangs the leader's disk")
	diskSeed    = flag.Uint64("diskseed", 0, "seed of what disks forget, and of when TestFollow kills processes; 0: a new one, which is printed")
)

// faultfsBinary builds test/external/faultfs once for all tests.
var faultfsBinary = sync.OnceValues(func() (string, error) {
	return testproc.Build("test/external/faultfs", nil)
})

// diskGroup is a group whose members have a disk each.
type diskGroup struct {
	*group
	binary  string // path of faultfs
	options []string
	disks   []*faultdisk.Disk
	clients []*clientv3.Client
}

// newDiskGroup configures three members with their data on test/external/faultfs disks, without starting them.
func newDiskGroup(t *testing.T, program string, options ...string) *diskGroup {
	t.Helper()
	needRoot(t)
	if err := faultdisk.Available(); err != nil {
		testkit.SkipHost(t, "cannot mount a faulty disk: %v", err)
	}
	binary, err := faultfsBinary()
	if err != nil {
		t.Fatal(err)
	}

	g := &diskGroup{group: newGroup(t, 3, false), binary: binary, options: options}
	g.Program = program
	for i, m := range g.Members {
		g.disks = append(g.disks, g.mount(m))
		t.Cleanup(func() {
			if err := g.disks[i].Close(); err != nil {
				t.Error(err)
			}
		})
		m.DataDir = filepath.Join(g.disks[i].Path, "data")
		g.clients = append(g.clients, m.Client())
	}
	return g
}

// mount mounts a member's disk.
func (g *diskGroup) mount(m *member) *faultdisk.Disk {
	g.T.Helper()
	d, err := faultdisk.Start(g.binary, filepath.Join(m.Home, "backing"), filepath.Join(m.Home, "disk"), g.options...)
	if err != nil {
		g.T.Fatal(err)
	}
	return d
}

// remount remounts the disk of a stopped member, and calls between while it is unmounted.
func (g *diskGroup) remount(m *member, between func()) {
	g.T.Helper()
	if err := g.disks[g.index(m)].Close(); err != nil {
		g.T.Fatal(err)
	}
	between()
	g.disks[g.index(m)] = g.mount(m)
}

func (g *diskGroup) index(m *member) int { return slices.Index(g.Members, m) }

// startDisks starts a diskGroup, and waits until all members serve.
func startDisks(t *testing.T, program string, options ...string) *diskGroup {
	t.Helper()
	g := newDiskGroup(t, program, options...)
	g.Launch()
	g.AwaitReady()
	return g
}

// diskCommand sends a command to a member's disk.
func (g *diskGroup) diskCommand(m *member, command string, args ...any) {
	g.T.Helper()
	if _, err := g.disks[g.index(m)].Do(command, args...); err != nil {
		g.T.Fatal(err)
	}
}

// client returns the client that connects only to m.
func (g *diskGroup) client(m *member) *clientv3.Client { return g.clients[g.index(m)] }

// other returns a member other than the given one.
func (g *diskGroup) other(than *member) *member { return g.Others(than)[0] }

// restartAfterFault restarts a member after its disk has recovered.
func restartAfterFault(t *testing.T, g *diskGroup, l *testproc.Load, m *member) {
	t.Helper()
	acked := l.Acknowledged()
	g.diskCommand(m, "release")
	m.Launch()
	m.AwaitReady()
	acked.Verify(t, m.Name+" after its return", g.client(m), clientv3.WithSerializable())
}

// seededRand returns the random source that decides what disks lose, and logs its seed.
func seededRand(t *testing.T) *rand.Rand {
	t.Helper()
	seed := *diskSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("-diskseed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}
