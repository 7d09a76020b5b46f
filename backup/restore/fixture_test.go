package restore

import (
	"bytes"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

var must = testkit.Must

// at returns a time of the fixtures.
func at(second int) time.Time { return time.Unix(1_700_000_000+int64(second), 0).UTC() }

func incarnation(letter string) string { return strings.Repeat(letter, 32) }

func storeAt(t *testing.T, dir string) segment.Store {
	t.Helper()
	s, _, err := backup.Find(dir, "")
	must(t, err)
	objects, err := segment.StoreOf(s)
	must(t, err)
	return objects
}

// source is a cluster that writes encrypted backups to a directory.
type source struct {
	t        *testing.T
	dir, key string
	machine  *fsm.Machine
	writer   segment.Writer
	shipped  segment.Position
	pending  []segment.Entry
	segments []string // paths
}

func newKey(t *testing.T) (file string, to []backup.Recipient) {
	t.Helper()
	private, public, err := backup.NewKey(at(0))
	must(t, err)
	file = filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(file, []byte(private), 0o600))
	to, err = backup.ParseRecipients([]string{public})
	must(t, err)
	return file, to
}

func newSource(t *testing.T) *source {
	t.Helper()
	return newSourceOf(t, "a")
}

func newSourceOf(t *testing.T, letter string) *source {
	t.Helper()
	s := &source{t: t, dir: t.TempDir(), writer: segment.Writer{Cluster: 1, Member: 1, Incarnation: incarnation(letter)}}
	s.key, s.writer.To = newKey(t)

	var err error
	s.machine, err = fsm.Open(fsm.Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 1 << 20, Checksums: true})
	must(t, err)
	t.Cleanup(func() { must(t, s.machine.Close()) })

	s.machine.Configure(1, 1, &conclavepb.Configuration{Servers: []*conclavepb.Server{{Id: 1, PeerUrls: []string{"http://m1:2380"}}}})
	s.machine.Publish()
	s.apply(0, fsm.KindAttributes, &conclavepb.Attributes{Member: 1, Name: "m1", Level: fsm.NewestLevel})
	s.apply(0, fsm.KindFeatureLevel, &conclavepb.FeatureLevel{Level: fsm.NewestLevel, Incarnation: incarnation(letter)})
	s.ship()
	return s
}

func (s *source) apply(second int, kind fsm.Kind, request proto.Message) {
	index := s.machine.Applied() + 1
	data, err := fsm.AppendRequest(fsm.AppendHeader(nil, 1, index), kind, fsm.ByMember, request)
	must(s.t, err)
	s.machine.Command(index, 1, at(second).UnixNano(), data)
	s.machine.Publish()
	if s.shipped.Index == 0 {
		s.shipped = segment.Position{ID: segment.ID{Index: index - 1, Term: 1}, Revision: 1}
	}
	s.pending = append(s.pending, segment.Entry{Index: index, Term: 1, Time: at(second), Data: data})
}

func (s *source) put(second int, key string) {
	s.apply(second, fsm.KindPut, &pb.PutRequest{Key: []byte(key), Value: []byte("v")})
}

// ship writes the pending entries to a new segment.
func (s *source) ship() {
	to := segment.Position{ID: s.pending[len(s.pending)-1].ID(), Revision: s.machine.Revision()}
	var out bytes.Buffer
	written, err := s.writer.Write(&out, s.shipped, to, func(yield func(segment.Entry, error) bool) {
		for _, e := range s.pending {
			if !yield(e, nil) {
				return
			}
		}
	})
	must(s.t, err)

	s.shipped = to
	s.pending = nil
	s.segments = append(s.segments, filepath.Join(s.dir, written.Name.String()))
	must(s.t, os.WriteFile(s.segments[len(s.segments)-1], out.Bytes(), 0o600))
}

// snapshot writes an encrypted snapshot of the current state, dated at the given second.
func (s *source) snapshot(second int) (path string) {
	must(s.t, s.machine.Commit())
	b, err := s.machine.Backup()
	must(s.t, err)
	defer b.Close()
	must(s.t, b.MakeBackup(s.t.Context().Err))
	data, err := io.ReadAll(b)
	must(s.t, err)

	sum := sha256.Sum256(data)
	var out bytes.Buffer
	w, err := backup.Encrypt(&out, s.writer.To)
	must(s.t, err)
	_, err = w.Write(append(data, sum[:]...))
	must(s.t, err)
	must(s.t, w.Close())

	name := backup.Name{Cluster: 1, Member: 1, Time: at(second), Revision: s.machine.Revision(), Encrypted: true, Incarnation: incarnation("a"), Index: s.machine.Applied()}
	name.Incomplete = len(s.machine.View().KV.Lost()) > 0
	path = filepath.Join(s.dir, name.String())
	must(s.t, os.WriteFile(path, out.Bytes(), 0o600))
	return path
}

// restore builds the state at a second, or the newest for 0, and returns its keys.
func (s *source) restore(second int) (keys string, r Result, err error) {
	request := Request{Stores: []branch.Store{{Store: storeAt(s.t, s.dir)}}, KeyFile: s.key, Margin: Margin}
	if second != 0 {
		request.Time = at(second)
	}

	plan, err := Choose(s.t.Context(), request)
	if err != nil {
		return "", r, err
	}

	path := filepath.Join(s.t.TempDir(), "db")
	if r, err = plan.Build(s.t.Context(), path); err != nil {
		return "", r, err
	}

	file, err := fsm.OpenSnapshot(path)
	must(s.t, err)
	defer file.Close()
	found, err := file.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	must(s.t, err)
	for _, kv := range found.Kvs {
		keys += string(kv.Key)
	}
	return keys, r, nil
}
