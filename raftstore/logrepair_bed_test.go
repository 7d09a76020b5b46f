package raftstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// repairCluster is a cluster in fake time whose logs are real files, so that tests can damage them.
type repairCluster struct {
	t       *testing.T
	net     *faultNet
	conf    *conclavepb.Configuration
	members []*repairMember
}

// repairMember runs raft (node), is being repaired (repair), or is down.
type repairMember struct {
	cluster *repairCluster
	id      uint64
	dir     string
	machine *toyMachine
	mesh    *Mesh
	down    func()
	node    *Node
	repair  *LogRepair
	fatal   chan error
}

func withRepairCluster(t *testing.T, size int, test func(t *testing.T, b *repairCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &repairCluster{t: t, net: newFaultNet(1), conf: &conclavepb.Configuration{}}
		for id := range uint64(size) {
			b.conf.Servers = append(b.conf.Servers, &conclavepb.Server{Id: id + 1, PeerUrls: []string{memURL(id + 1)}})
			b.members = append(b.members, &repairMember{cluster: b, id: id + 1, dir: t.TempDir(), fatal: make(chan error, 4)})
		}
		defer func() { b.stop(b.members...) }()
		b.start(b.members...)
		b.write("first")
		test(t, b)
	})
}

func (m *repairMember) walDir() string { return filepath.Join(m.dir, "wal") }

// connect starts a process that has loaded the state file.
func (m *repairMember) connect() {
	m.cluster.stop(m)
	var err error
	if m.machine, err = openToy(statePath(m.dir)); err != nil {
		m.cluster.t.Fatal(err)
	}
	m.mesh, m.down = m.cluster.net.startProcess(m.id, zerolog.Nop(), m.cluster.net.hook(m.id))
	m.mesh.SetPeers(peerURLs(encodeConfiguration(m.cluster.conf), m.id))
}

func (m *repairMember) open() error {
	m.connect()
	logs, err := wal.Open(m.walDir(), wal.Options{SegmentBytes: 16 << 10})
	if err != nil {
		return err
	}
	m.node, err = Open(Config{
		State: statePath(m.dir), Self: m.id, Mesh: m.mesh, Machine: m.machine, Bootstrap: m.cluster.conf, Join: serverOf(m.cluster.conf, m.id) == nil,
		OpenTerm: func(uint64) []byte { return []byte("open") }, ElectionTimeout: simElection, RequestTimeout: simElection, PreVote: true,
		Fatal: func(err error) { m.fatal <- err }, Log: zerolog.Nop(), logs: logs,
	})
	return err
}

func (b *repairCluster) start(members ...*repairMember) {
	b.t.Helper()
	for _, m := range members {
		if err := m.open(); err != nil {
			b.t.Fatalf("member %d: %v", m.id, err)
		}
	}
}

// stop stops members at the same moment, without a transfer of leadership.
func (b *repairCluster) stop(members ...*repairMember) {
	for _, m := range members {
		if m.mesh != nil {
			m.down()
			m.mesh.Close()
		}
	}
	for _, m := range members {
		if m.node != nil {
			_ = m.node.Close() // a damaged log returns its damage
		}
		m.mesh = nil
		m.node = nil
		m.repair = nil
	}
}

// leader waits for a leader of an open term, and returns the other members too.
func (b *repairCluster) leader() (lead *repairMember, others []*repairMember) {
	b.t.Helper()
	eventually(b.t, "a leader", func() bool {
		lead = b.currentLeader()
		return lead != nil
	})
	return lead, slices.DeleteFunc(slices.Clone(b.members), func(m *repairMember) bool { return m == lead })
}

func (b *repairCluster) currentLeader() *repairMember {
	for _, m := range b.members {
		if m.node != nil && m.node.leadership() == (Leadership{m.id, m.node.openTerm.Load()}) {
			return m
		}
	}
	return nil
}

// write commits values, and waits until all running members have them.
func (b *repairCluster) write(values ...string) {
	b.t.Helper()
	lead, _ := b.leader()
	for _, v := range values {
		propose(b.t, lead.node, lead.node.Term(), v)
	}
	b.assertValues(values...)
}

func (b *repairCluster) assertValues(values ...string) {
	b.t.Helper()
	for _, m := range b.members {
		for _, v := range values {
			eventually(b.t, v+" on every running member", func() bool { return m.node == nil || slices.Contains(m.machine.all(), v) })
		}
	}
}

// damage flips a bit in the first occurrence of a text in the files of the log.
func (m *repairMember) damage(text string) {
	m.cluster.t.Helper()
	names, _ := filepath.Glob(filepath.Join(m.walDir(), "*"))
	for _, name := range names {
		content, _ := os.ReadFile(name) // one may be a directory
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			content[at] ^= 1
			if err := os.WriteFile(name, content, 0o600); err != nil {
				m.cluster.t.Fatal(err)
			}
			return
		}
	}
	m.cluster.t.Fatalf("member %d does not have %q", m.id, text)
}

// enterRepair checks that members do not start, and begins their repair.
func (b *repairCluster) enterRepair(members ...*repairMember) {
	b.t.Helper()
	for _, m := range members {
		if err := m.open(); !errors.Is(err, wal.ErrCorrupt) && !errors.Is(err, ErrLogBehindState) {
			b.t.Fatalf("member %d starts with %v", m.id, err)
		}
		m.repair = &LogRepair{Dir: m.walDir(), State: statePath(m.dir), Self: m.id, Mesh: m.mesh, Synced: m.machine.Synced()}
		m.repair.Serve()
	}
	time.Sleep(2 * simElection) // for connections
}

// awaitRepair waits until a repair of the given kind succeeds.
func (m *repairMember) awaitRepair(kind repairlog.Kind) (done repairlog.Repair) {
	m.cluster.t.Helper()
	var err error
	for range 20 {
		if done, err = m.repair.Try(m.cluster.t.Context()); err == nil && done.Kind == kind {
			return done
		}
		time.Sleep(simElection / 2)
	}
	m.cluster.t.Fatalf("member %d is not repaired: %+v, %v", m.id, done, err)
	return done
}

// assertRepairBlocked checks that a repair neither succeeds nor gives up for a while.
func (m *repairMember) assertRepairBlocked() {
	m.cluster.t.Helper()
	for range 8 {
		if done, err := m.repair.Try(m.cluster.t.Context()); err == nil || errors.Is(err, ErrLogLost) {
			m.cluster.t.Fatalf("member %d does not wait: %+v, %v", m.id, done, err)
		}
		time.Sleep(simElection)
	}
}
