package raftstore

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// installFixture is member 2 with its files in a directory, and member 1, which the test plays as
// the leader.
type installFixture struct {
	dir     string
	leader  *Transport
	net     *faultNet
	mesh    *Mesh
	node    *Node
	machine *toyMachine
	fatal   chan error
	step    func(name string)
	close   func()
}

func statePath(dir string) string { return filepath.Join(dir, "db") }

func pairMembership() *conclavepb.Configuration {
	return &conclavepb.Configuration{Servers: []*conclavepb.Server{
		{Id: 1, PeerUrls: []string{memURL(1)}}, {Id: 2, PeerUrls: []string{memURL(2)}},
	}}
}

// newInstallFixture opens member 2 as after a crash. The function change, if given, may change its
// configuration.
func newInstallFixture(t testing.TB, dir string, change func(*Config)) *installFixture {
	t.Helper()
	b, err := openInstallFixture(dir, change)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.close)
	awaitConnected(t, b.leader.mesh, 2)
	awaitConnected(t, b.mesh, 1)
	return b
}

func openInstallFixture(dir string, change func(*Config)) (*installFixture, error) {
	if err := Recover(filepath.Join(dir, "wal"), statePath(dir), zerolog.Nop()); err != nil {
		return nil, err
	}
	machine, err := openToy(statePath(dir))
	if err != nil {
		return nil, err
	}

	net := newFaultNet(1)
	b := &installFixture{dir: dir, net: net, machine: machine, mesh: net.startMesh(2, zerolog.Nop()), fatal: make(chan error, 1)}
	cfg := Config{
		Dir: filepath.Join(dir, "wal"), State: statePath(dir), Self: 2, Mesh: b.mesh, Machine: machine,
		Bootstrap: pairMembership(), OpenTerm: func(uint64) []byte { return []byte("open") },
		ElectionTimeout: 200 * time.Millisecond, RequestTimeout: time.Second, PreVote: true,
		Fatal: func(err error) { b.fatal <- err }, Log: zerolog.Nop(), Registry: prometheus.NewRegistry(),
		afterStep: func(name string) {
			if b.step != nil {
				b.step(name)
			}
		},
	}
	if change != nil {
		change(&cfg)
	}

	if b.node, err = Open(cfg); err != nil {
		b.mesh.Close()
		return nil, err
	}

	net.election = testTimeout // bounds an append without entries, for which member 2 may sync its term
	mesh := net.startMesh(1, zerolog.Nop())
	mesh.SetPeers(memPeers(1, 1, 2))
	b.leader = servingTransport(mesh, allDurable{})

	b.close = func() {
		b.leader.Close()
		mesh.Close()
		b.node.Close()
		b.mesh.Close()
	}
	return b, nil
}

// appendEntries makes member 2 append entries of a term after prev, and tells it the commit index.
func (b *installFixture) appendEntries(t testing.TB, term, prev, prevTerm, commit uint64, data ...string) {
	t.Helper()
	args := &raft.AppendEntriesRequest{
		RPCHeader: testHeader, Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, LeaderCommitIndex: commit,
	}
	for i, d := range data {
		args.Entries = append(args.Entries, &raft.Log{
			Index: prev + 1 + uint64(i), Term: term, Data: []byte(d), Extensions: wal.RecordCommit(commit),
		})
	}
	var resp raft.AppendEntriesResponse
	if err := b.leader.AppendEntries(peer2, "", args, &resp); err != nil || !resp.Success {
		t.Fatalf("append after %d: %+v, %v", prev, resp, err)
	}
}

// seedState makes an old state with a longer log: entries 2 to 8 are committed, the state file has
// those up to 5, and the log also has 9 and 10.
func (b *installFixture) seedState(t testing.TB) {
	t.Helper()
	b.appendEntries(t, 2, 1, 1, 5, "2", "3", "4", "5")
	testkit.Until(t, "entry 5 is applied", func() bool { return b.machine.Applied() == 5 })
	b.machine.sync()
	b.appendEntries(t, 2, 5, 2, 5, "6", "7", "8")
	b.appendEntries(t, 2, 8, 2, 8, "9", "10")
	testkit.Until(t, "entry 8 is applied", func() bool { return b.machine.Applied() == 8 })
}

// leaderState returns the leader's state file at an index. It has the commands named by the
// indexes from 2 on.
func leaderState(index, term uint64, padding int) (*raft.InstallSnapshotRequest, []byte) {
	f := &toyFile{Index: index, Term: term, ConfIndex: 1, Conf: pairMembership(), Padding: bytes.Repeat([]byte{7}, padding)}
	f.Commands = numberedCommands(index)
	raw, err := json.Marshal(f)
	if err != nil {
		panic(err)
	}
	return &raft.InstallSnapshotRequest{
		RPCHeader: testHeader, SnapshotVersion: 1, Term: max(term, 3), LastLogIndex: index, LastLogTerm: term,
		Configuration: raft.EncodeConfiguration(encodeConfiguration(f.Conf)), ConfigurationIndex: 1, Size: int64(len(raw)),
	}, raw
}

// numberedCommands returns the commands of entries 2 to last.
func numberedCommands(last uint64) []string {
	var out []string
	for i := uint64(2); i <= last; i++ {
		out = append(out, fmt.Sprint(i))
	}
	return out
}

// install sends a state as the leader does.
func (b *installFixture) install(args *raft.InstallSnapshotRequest, content []byte) (*raft.InstallSnapshotResponse, error) {
	resp := &raft.InstallSnapshotResponse{}
	err := b.leader.InstallSnapshot(peer2, "", args, resp, bytes.NewReader(content))
	return resp, err
}

func (b *installFixture) mustInstall(t testing.TB, args *raft.InstallSnapshotRequest, content []byte) {
	t.Helper()
	if resp, err := b.install(args, content); err != nil || !resp.Success || resp.Term != args.Term {
		t.Fatalf("install of index %d: %+v, %v", args.LastLogIndex, resp, err)
	}
}

// assertNothingStaged checks that no file of an install is left.
func assertNothingStaged(t testing.TB, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.Name() != "db" && e.Name() != "wal" {
			t.Errorf("%s is left", e.Name())
		}
	}
}

func (b *installFixture) assertCommands(t testing.TB, want []string) {
	t.Helper()
	if got := b.machine.all(); !slices.Equal(got, want) {
		t.Fatalf("the state is %v, want %v", got, want)
	}
}

// copyTree copies a directory as a crash leaves it. It keeps the holes of files, because the
// log's segments are mostly holes.
func copyTree(t testing.TB, from, to string) {
	t.Helper()
	err := filepath.WalkDir(from, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.MkdirAll(filepath.Join(to, rel), 0o700)
		}
		return copySparse(path, filepath.Join(to, rel))
	})
	if err != nil {
		t.Fatal(err)
	}
}

func copySparse(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	defer out.Close()

	buf := make([]byte, 1<<20)
	zero := make([]byte, 1<<20)
	var size int64
	for {
		n, err := io.ReadFull(in, buf)
		if n > 0 && !bytes.Equal(buf[:n], zero[:n]) {
			if _, err := out.WriteAt(buf[:n], size); err != nil {
				return err
			}
		}
		size += int64(n)

		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return out.Truncate(size)
		}
		if err != nil {
			return err
		}
	}
}

func (b *installFixture) termAt(index uint64) (uint64, error) {
	var entry raft.Log
	err := b.node.logs.GetLog(index, &entry)
	return entry.Term, err
}
