package restore

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// markLost declares the current value of a key lost.
func (s *source) markLost(second int, key string) {
	found, err := s.machine.View().KV.Range(&pb.RangeRequest{Key: []byte(key), KeysOnly: true})
	must(s.t, err)
	record := found.Kvs[0]
	head, err := proto.Marshal(&mvccpb.KeyValue{Key: record.Key, CreateRevision: record.CreateRevision, ModRevision: record.ModRevision, Version: record.Version})
	must(s.t, err)
	// The ID is the 8-byte main revision, '_' and the 8-byte sub revision.
	id := []byte{7: byte(record.ModRevision), 8: '_', 16: 0}
	s.apply(second, fsm.KindLost, &conclavepb.ValueRevisions{Revisions: []*conclavepb.ValueRevision{{Id: id, Head: head}}})
}

// runScript runs a script, one step in each second: a key is written, -KEY is lost, ?KEY is compared by a
// transaction that would write z, S is a snapshot, and X is one that is damaged. | ships a segment, and / drops it.
func (s *source) runScript(script string) {
	for second, step := range strings.Fields(script) {
		switch second++; step[0] {
		case 'S':
			s.snapshot(second)
		case 'X':
			must(s.t, os.Truncate(s.snapshot(second), 1000))
		case '|':
			s.ship()
		case '/':
			s.ship()
			must(s.t, os.Remove(s.segments[len(s.segments)-1]))
		case '-':
			s.markLost(second, step[1:])
		case '?':
			s.apply(second, fsm.KindTxn, &pb.TxnRequest{
				Compare: []*pb.Compare{{Key: []byte(step[1:]), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("v")}}},
				Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("z")}}}},
			})
		default:
			s.put(second, step)
		}
	}
}

// readableKeys returns the keys that have their value in a file. A lost one is in upper case.
func readableKeys(t *testing.T, path string) (keys string) {
	file, err := fsm.OpenSnapshot(path)
	must(t, err)
	defer file.Close()
	for _, key := range "abcz" {
		switch found, err := file.Range(&pb.RangeRequest{Key: []byte{byte(key)}}); {
		case errors.Is(err, kv.ErrLost):
			keys += strings.ToUpper(string(key))
		case err != nil || (len(found.Kvs) > 0 && string(found.Kvs[0].Value) != "v"):
			t.Fatalf("key %c: %v, %v", key, found, err)
		case len(found.Kvs) > 0:
			keys += string(key)
		}
	}
	return keys
}

func TestBuild_lostValues(t *testing.T) {
	for name, tc := range map[string]struct {
		script, keys, lost string
		skipped            int
	}{
		"lost in a segment":               {script: "S a -a ?a b |", keys: "ab"},
		"in the last complete snapshot":   {script: "a / S -a b / S", keys: "ab"},
		"at the same revision":            {script: "a | S -a | S", keys: "a"},
		"only in a segment":               {script: "S a -a | S ?a b |", keys: "ab"},
		"only in an incomplete snapshot":  {script: "a -a b / S -b |", keys: "Ab", lost: `"a" at revision 2`},
		"in several places":               {script: "a | S b -b | S -a c -c | S", keys: "abc"},
		"before a damaged snapshot":       {script: "S b | X a -a | S", keys: "ab"},
		"after a damaged snapshot":        {script: "a | X b | S -a | S", keys: "ab", skipped: 1},
		"in a missing segment":            {script: "S a -a / S b |", keys: "Ab", lost: `"a" at revision 2`},
		"only another revision":           {script: "a | S a -a / S", keys: "A", lost: `"a" at revision 3`},
		"overwritten, and then compacted": {script: "a -a a b -b / S", keys: "aB", lost: `"b" at revision 4`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSource(t)
			s.runScript(tc.script)

			plan, err := Choose(t.Context(), Request{Stores: []branch.Store{{Store: storeAt(t, s.dir)}}, KeyFile: s.key, Margin: Margin})
			must(t, err)
			path := filepath.Join(t.TempDir(), "db")
			r, err := plan.Build(t.Context(), path)
			must(t, err)

			facts, _ := r.Describe(time.UTC)
			if r.LostValues != tc.lost || !strings.Contains(strings.Join(facts, "\n"), tc.lost) || len(r.Skipped) != tc.skipped {
				t.Errorf("lost %q, skipped %v: %q", r.LostValues, r.Skipped, facts)
			}
			if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 1 {
				t.Errorf("files: %v, %v", left, err)
			}

			found, err := fsm.Import(path, fsm.ImportOptions{Bump: r.Bump, Members: &conclavepb.Configuration{Servers: []*conclavepb.Server{{Id: 2, PeerUrls: []string{"http://m2:2380"}}}}})
			must(t, err)
			status, err := fsm.InspectSnapshot(path)
			if keys := readableKeys(t, path); err != nil || keys != tc.keys || status.Lost != tc.lost || (found.Warning == "") != (tc.lost == "") {
				t.Errorf("restored %q, lost %q, %v: %s", keys, status.Lost, err, found.Warning)
			}
		})
	}
}

// failingSnapshotStore is a store that fails to serve complete snapshots.
type failingSnapshotStore struct{ segment.Store }

func (s failingSnapshotStore) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	if !strings.Contains(name, "incomplete") {
		return nil, os.ErrDeadlineExceeded
	}
	return s.Store.OpenObject(ctx, name)
}

// A host that cannot reach the copy must not build another state than the others.
func TestBuild_copyUnavailable(t *testing.T) {
	s := newSource(t)
	s.runScript("a | S -a | S")
	plan, err := Choose(t.Context(), Request{Stores: []branch.Store{{Store: storeAt(t, s.dir)}}, KeyFile: s.key})
	must(t, err)
	plan.From.Store = failingSnapshotStore{plan.From.Store}
	synctest.Test(t, func(t *testing.T) { // Build pauses between its attempts
		if _, err := plan.Build(t.Context(), filepath.Join(t.TempDir(), "db")); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}
