package offline

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	testkit.Must(t, err)
	return data
}

func members(ids ...uint64) *conclavepb.Configuration {
	conf := &conclavepb.Configuration{}
	for _, id := range ids {
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: id, PeerUrls: []string{fmt.Sprintf("http://m%d:2380", id)}})
	}
	return conf
}

// files are the paths of a member's state file and log.
type files struct{ state, log string }

func newFiles(t *testing.T) files {
	dir := t.TempDir()
	return files{filepath.Join(dir, "db"), filepath.Join(dir, "wal")}
}

// open returns the state of a restored member, and checks that its log continues after it.
func (f files) open(t *testing.T) *fsm.View {
	t.Helper()
	log, err := wal.Open(f.log, wal.Options{ReadOnly: true})
	testkit.Must(t, err)
	start := log.Start()
	testkit.Must(t, log.Close())

	m, err := fsm.Open(fsm.Options{Path: f.state, Quota: 1 << 20})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, m.Close()) })
	if m.Applied() != fsm.ImportIndex || start != fsm.ImportIndex {
		t.Errorf("the state is at index %d, and the log starts after %d", m.Applied(), start)
	}
	return m.View()
}

func wantKeys(t *testing.T, view *fsm.View, revision int64, want string) {
	t.Helper()
	resp, err := view.KV.Range(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte{0}, Revision: revision})
	testkit.Must(t, err)

	var keys []string
	for _, kv := range resp.Kvs {
		if keys = append(keys, string(kv.Key)); string(kv.Value) != "value of "+string(kv.Key) {
			t.Errorf("key %s has the value %q", kv.Key, kv.Value)
		}
	}
	if got := strings.Join(keys, " "); got != want {
		t.Errorf("keys at revision %d: %q, want %q", revision, got, want)
	}
}

func putEntry(t *testing.T, index uint64, key string) []byte {
	t.Helper()
	put := &pb.PutRequest{Key: []byte(key), Value: []byte("value of " + key)}
	entry, err := fsm.AppendRequest(fsm.AppendHeader(nil, 1, index), fsm.KindPut, fsm.ByMember, put)
	testkit.Must(t, err)
	return entry
}

// writtenAt is the time of the log entry at an index.
func writtenAt(index uint64) time.Time { return time.Unix(1_700_000_000+int64(index), 0) }

// stoppedMember writes the files of a member. Entry 1 is the membership, and each further entry puts
// one key, so its index is also its revision. The keys in logged are only in the log, whose entries
// record a commit index of at most committed.
func stoppedMember(t *testing.T, applied, logged []string, committed uint64) files {
	t.Helper()
	return newFiles(t).write(t, applied, logged, committed)
}

// write is stoppedMember for given paths.
func (f files) write(t *testing.T, applied, logged []string, committed uint64) files {
	t.Helper()
	m, err := fsm.Open(fsm.Options{Path: f.state, Quota: 1 << 20})
	testkit.Must(t, err)
	index := uint64(1)
	m.Configure(index, 1, members(1, 2, 3))
	for _, key := range applied {
		index++
		m.Command(index, 1, 0, putEntry(t, index, key))
	}
	m.Publish()
	testkit.Must(t, m.Close())

	testkit.Must(t, raftstore.Seed(f.log, index, 1, zerolog.Nop()))
	log, err := wal.Open(f.log, wal.Options{})
	testkit.Must(t, err)
	for _, key := range logged {
		index++
		testkit.Must(t, log.StoreLog(&raft.Log{
			Index: index, Term: 1, Type: raft.LogCommand, Data: putEntry(t, index, key),
			Extensions: wal.RecordCommit(min(committed, index-1)), AppendedAt: writtenAt(index),
		}))
	}
	testkit.Must(t, log.Close())
	return f
}

// snapshotOf returns the path of a snapshot, with its checksum, in which the keys were put in order.
func snapshotOf(t *testing.T, keys ...string) string {
	t.Helper()
	path := stoppedMember(t, keys, nil, 0).state
	data := readFile(t, path)
	sum := sha256.Sum256(data)
	testkit.Must(t, os.WriteFile(path, append(data, sum[:]...), 0o600))
	return path
}
