//go:build interop

package cluster_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Short names for what nearly every test uses.
type (
	group   = testproc.Cluster
	member  = testproc.Member
	process = testproc.Program
)

var (
	launch   = testproc.Launch
	tryRun   = testproc.Try
	mustRun  = testproc.Run
	tail     = testproc.Tail
	toolPath = testproc.Tool
)

const serveTimeout = testproc.ReadyTimeout

// newGroup configures n members without starting them. Each has its own address, as DNS records need.
func newGroup(t *testing.T, n int, secure bool) *group {
	t.Helper()
	g := &group{T: t, Dir: t.TempDir(), Program: conclave, NewIP: loopback}
	if secure {
		g.Secret = newSecret(t, g.Dir)
	}
	for range n {
		g.Add()
	}
	return g
}

// newGroupOnDisk is newGroup for tests that need syncs and copies to take time. CI keeps the files of
// other groups in memory, and names a directory on the disk in DISK_TMPDIR.
func newGroupOnDisk(t *testing.T, n int, secure bool) *group {
	t.Helper()
	g := newGroup(t, 0, secure)
	dir, err := os.MkdirTemp(os.Getenv("DISK_TMPDIR"), t.Name()) //nolint:usetesting // t.TempDir may be in memory
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	g.Dir = dir
	for range n {
		g.Add()
	}
	return g
}

// start returns a cluster of n members that all serve.
func start(t *testing.T, n int, secure bool) *group {
	t.Helper()
	g := newGroup(t, n, secure)
	g.Launch()
	g.AwaitReady()
	return g
}

// newSecret creates a cluster secret file in dir.
func newSecret(t *testing.T, dir string) string {
	t.Helper()
	path := filepath.Join(dir, "cluster.secret")
	mustRun(t, dir, conclave, "cluster-secret", "new", "--out", path)
	return path
}

// zoneOf returns the DNS records of the group.
func zoneOf(g *group) *zone {
	z := &zone{}
	suffix := ""
	if g.Secret != "" {
		suffix = "-ssl"
	}
	for _, m := range g.Members {
		z.addSRV("_etcd-server"+suffix+"._tcp", m.Name, m.PeerPort)
		z.addSRV("_etcd-client"+suffix+"._tcp", m.Name, m.ClientPort)
		z.addA(m.Name, m.IP)
	}
	return z
}

// findByDNS configures the members to discover each other through DNS.
func findByDNS(g *group, server *nameServer) {
	g.Find = []string{"--discovery-srv", "example.com", "--discovery-srv-server", server.addr}
	for _, m := range g.Members {
		m.Host = m.Name + ".example.com"
	}
}

// wantSameMemberList fails unless all members name the same cluster with the same members.
func wantSameMemberList(g *group) {
	g.T.Helper()
	var first string
	for _, m := range g.Members {
		ctx, cancel := context.WithTimeout(g.T.Context(), 10*time.Second)
		list, err := m.Client().MemberList(ctx)
		cancel()
		if err != nil {
			g.T.Fatal(err)
		}

		text := fmt.Sprintf("cluster %x:", list.Header.ClusterId)
		for _, each := range list.Members {
			text += fmt.Sprintf(" %x %s %v %v", each.ID, each.Name, each.PeerURLs, each.ClientURLs)
		}
		if first == "" {
			first = text
		}
		if text != first || len(list.Members) != len(g.Members) {
			g.T.Errorf("%s says %s\nothers say %s", m.Name, text, first)
		}
	}
}

// awaitChecksums waits until the members' databases have checksums.
func awaitChecksums(members ...*member) {
	for _, m := range members {
		debug := conclavepb.NewDebugClient(m.Client().ActiveConnection())
		m.Proc.Await(serveTimeout, "to have checksums", func() error {
			ctx, cancel := context.WithTimeout(m.Cluster.T.Context(), 3*time.Second)
			defer cancel()

			report, err := debug.Raft(ctx, &conclavepb.RaftReportRequest{})
			if err == nil && !report.GetIntegrity().GetChecksums() {
				err = fmt.Errorf("checksums are pending: %s", report.GetIntegrity().GetChecksumsPending())
			}
			return err
		})
	}
}
