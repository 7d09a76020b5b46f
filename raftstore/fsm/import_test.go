package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/kv"
)

// etcdFile writes a state file as a version of etcd does. Each version added some records: 3.5
// the term, raft's membership and the downgrade, 3.6 the storage version.
func etcdFile(t testing.TB, minor int) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: minor >= 5})
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		put := func(bucket string, k, v []byte) {
			b, err := tx.CreateBucketIfNotExists([]byte(bucket))
			if err == nil && k != nil {
				err = b.Put(k, v)
			}
			if err != nil {
				t.Fatal(err)
			}
		}

		for _, b := range []string{"key", "meta", "lease", "alarm", "cluster", "members", "members_removed", "auth", "authUsers", "authRoles"} {
			put(b, nil, nil)
		}

		for i := 2; i < 40; i++ {
			r := &mvccpb.KeyValue{Key: fmt.Appendf(nil, "k%d", i%8), Value: fmt.Appendf(nil, "v%d", i), ModRevision: int64(i), CreateRevision: 2, Version: 1, Lease: int64(i % 2)}
			enc, err := proto.Marshal(r)
			if err != nil {
				return err
			}
			put("key", recordKeyOf(uint64(i), 0, false), enc)
		}

		tombstone, err := proto.Marshal(&mvccpb.KeyValue{Key: []byte("k1")})
		if err != nil {
			return err
		}
		put("key", recordKeyOf(40, 0, true), tombstone)

		put("meta", []byte("consistent_index"), binary.BigEndian.AppendUint64(nil, 77))
		put("meta", []byte("scheduledCompactRev"), recordKeyOf(5, 0, false))
		put("meta", []byte("finishedCompactRev"), recordKeyOf(4, 0, false))
		put("lease", binary.BigEndian.AppendUint64(nil, 1), []byte{8, 1, 16, 60})
		put("members", []byte("8211f1d0f64f3269"), []byte(`{"id":9372538179322589801,"peerURLs":["http://old:1"],"name":"old"}`))
		put("members_removed", []byte("91bc3c398fb3c146"), []byte("removed"))
		put("cluster", []byte("clusterVersion"), fmt.Appendf(nil, "3.%d.0", minor))
		put("auth", []byte("authEnabled"), []byte{1})
		put("auth", []byte("authRevision"), binary.BigEndian.AppendUint64(nil, 4))
		put("authUsers", []byte("root"), []byte("\n\x04root"))
		put("authRoles", []byte("root"), []byte("\n\x04root"))

		for _, member := range []uint64{1, 9372538179322589801} {
			k, err := proto.Marshal(&pb.AlarmMember{MemberID: member, Alarm: pb.AlarmType_NOSPACE})
			if err != nil {
				return err
			}
			put("alarm", k, []byte{})
		}

		if minor >= 5 {
			put("meta", []byte("term"), binary.BigEndian.AppendUint64(nil, 9))
			put("meta", []byte("confState"), []byte(`{"voters":[9372538179322589801],"auto_leave":false}`))
			put("cluster", []byte("downgrade"), []byte(`{"target-version":"3.4.0","enabled":true}`))
		}
		if minor >= 6 {
			put("meta", []byte("storageVersion"), fmt.Appendf(nil, "3.%d.0", minor))
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

func recordKeyOf(main, sub uint64, tombstone bool) []byte {
	k := binary.BigEndian.AppendUint64(nil, main)
	k = binary.BigEndian.AppendUint64(append(k, '_'), sub)
	if tombstone {
		k = append(k, 't')
	}
	return k
}

// dump reads all of a bucket.
func dump(t *testing.T, m *Machine, bucket string) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := m.file.Load().view(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucket)).ForEach(func(k, v []byte) error {
			out[string(k)] = string(v)
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// States of etcd 3.4 to 3.7 become the state of a new cluster. Keys with their history, leases,
// users and roles are kept, and nothing about the old members.
func TestImport_ofEtcd(t *testing.T) {
	var origins []string
	for minor := 4; minor <= 7; minor++ {
		path := etcdFile(t, minor)
		status, err := InspectSnapshot(path)
		want := map[int]string{4: "", 5: "", 6: "3.6.0", 7: "3.7.0"}[minor]
		if err != nil || status.Revision != 40 || status.Keys != 7 || status.Version != want || status.Hash == 0 {
			t.Errorf("3.%d: %+v, %v", minor, status, err)
		}

		found, err := Import(path, ImportOptions{Members: members(1, 2, 3)})
		if err != nil {
			t.Fatal(err)
		}
		if found.Revision != 40 || found.Keys != 7 || !found.Auth {
			t.Errorf("3.%d: %+v", minor, found)
		}
		origins = append(origins, found.Origin)

		m := openMachine(t, path)
		if index, term := m.Synced().Position(); index != ImportIndex || term != ImportTerm {
			t.Errorf("3.%d: at index %d of term %d", minor, index, term)
		}

		v := m.View()
		if n := len(v.Members.All()); n != 3 || v.Members.Removed(0x91bc3c398fb3c146) || v.ClusterVersion != "" {
			t.Errorf("3.%d: %d members, cluster version %q", minor, n, v.ClusterVersion)
		}
		if alarms := v.Alarms.All(); len(alarms) != 1 || alarms[0].Member != 1 {
			t.Errorf("3.%d: alarms %v", minor, alarms)
		}

		if got, err := get(v, "k2", 20); err != nil || string(got) != "v18" {
			t.Errorf("3.%d: k2 at 20 is %q, %v", minor, got, err)
		}
		if _, err := get(v, "k2", 4); !errors.Is(err, kv.ErrCompacted) {
			t.Errorf("3.%d: before the compaction: %v", minor, err)
		}

		if got := dump(t, m, "members"); len(got) != 3 || got["1"] != `{"id":1,"peerURLs":["http://h1:1"]}` {
			t.Errorf("3.%d: members %v", minor, got)
		}
		if len(dump(t, m, "lease")) != 1 || len(dump(t, m, "authUsers")) != 1 || len(dump(t, m, "auth")) != 2 || len(dump(t, m, "cluster")) != 0 {
			t.Errorf("3.%d: lease %v, users %v, auth %v, cluster %v", minor, dump(t, m, "lease"), dump(t, m, "authUsers"), dump(t, m, "auth"), dump(t, m, "cluster"))
		}

		putLargeValues(t, m, "later", 2, 9) // the state accepts writes
		commit(t, m)
		closeMachine(t, m)
	}

	for _, o := range origins {
		if o != origins[0] {
			t.Errorf("the same state has the origins %v", origins)
		}
	}
}

// Import also removes conclave's records of other members, and raises the revision as etcd's
// tool does.
func TestImport_ofConclave(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	putLargeValues(t, m, "a", 1, 30)
	commit(t, m)
	path := filepath.Join(t.TempDir(), "copy")
	writeSnapshot(t, m, path)
	closeMachine(t, m)

	before := mustInspectSnapshot(t, path)
	found, err := Import(path, ImportOptions{Members: members(7), Bump: 1000})
	if err != nil || found.Revision != before.Revision+1000 || found.Keys != before.Keys {
		t.Fatalf("was %+v, became %+v, %v", before, found, err)
	}

	m = openMachine(t, path)
	defer closeMachine(t, m)
	v := m.View()
	if v.KV.CompactRev() != found.Revision || v.KV.Rev() != found.Revision {
		t.Errorf("compacted to %d at %d", v.KV.CompactRev(), v.KV.Rev())
	}
	if _, ok := v.Members.Get(7); !ok || len(v.Members.All()) != 1 {
		t.Errorf("members %v", v.Members.All())
	}

	for m.Prune() {
	}
	putLargeValues(t, m, "b", 2, 3)
	commit(t, m)
	if got, err := get(m.View(), "a3", 0); err != nil || got == nil {
		t.Errorf("a key from before: %d bytes, %v", len(got), err)
	}

	if _, err := Import(copyOf(t, path), ImportOptions{Members: members(7), Bump: 1 << 63}); !errors.Is(err, ErrNotSnapshot) {
		t.Errorf("a revision that overflows: %v", err)
	}
}

// A snapshot of conclave that etcd has restored and written to can be imported again. etcd keeps
// conclave's bucket, but replaces the position in the log.
func TestImport_afterEtcd(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	putLargeValues(t, m, "a", 1, 30)
	commit(t, m)
	path := filepath.Join(t.TempDir(), "copy")
	writeSnapshot(t, m, path)
	closeMachine(t, m)

	put := func(bucket, key, value []byte) {
		t.Helper()
		if err := editSnapshot(path, func(tx *bbolt.Tx) error { return tx.Bucket(bucket).Put(key, value) }); err != nil {
			t.Fatal(err)
		}
	}

	put(bucketConclave, keyIncarnation, []byte("old"))
	direct, err := Import(copyOf(t, path), ImportOptions{Members: members(7)})
	if err != nil || direct.Index == 0 {
		t.Fatalf("without etcd: %+v, %v", direct, err)
	}

	put(bucketMeta, keyConsistentIndex, binary.BigEndian.AppendUint64(nil, 1000))
	found, err := Import(path, ImportOptions{Members: members(7)})
	if err != nil || found.Keys != direct.Keys || found.Predecessor != "old" || found.Index != 0 {
		t.Errorf("got %+v, %v; want all keys, the predecessor and no index", found, err)
	}
}

// mustInspectSnapshot returns the status of a snapshot, or fails the test.
func mustInspectSnapshot(t *testing.T, path string) SnapshotStatus {
	t.Helper()
	s, err := InspectSnapshot(path)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func copyOf(t testing.TB, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return fileOf(t, data)
}

func fileOf(t testing.TB, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Import refuses files that are not complete snapshots, and says what is wrong.
func TestImport_refuses(t *testing.T) {
	good, err := os.ReadFile(etcdFile(t, 7))
	if err != nil {
		t.Fatal(err)
	}

	buildFile := func(fill func(*bbolt.Tx) error) []byte {
		path := filepath.Join(t.TempDir(), "db")
		db, err := bbolt.Open(path, 0o600, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(db.Update(fill), db.Close()); err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}

	withRecord := func(bucket string, k, v []byte) []byte {
		return buildFile(func(tx *bbolt.Tx) error {
			for _, name := range []string{"key", "meta", bucket} {
				if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
					return err
				}
			}
			return tx.Bucket([]byte(bucket)).Put(k, v)
		})
	}

	files := map[string]struct {
		data []byte
		want string
	}{
		"nothing":           {nil, "is empty"},
		"text":              {bytes.Repeat([]byte("no database "), 1000), "meta pages"},
		"no buckets":        {buildFile(func(*bbolt.Tx) error { return nil }), `bucket "key" is missing`},
		"no key bucket":     {buildFile(func(tx *bbolt.Tx) error { _, err := tx.CreateBucket([]byte("meta")); return err }), `bucket "key" is missing`},
		"no meta bucket":    {buildFile(func(tx *bbolt.Tx) error { _, err := tx.CreateBucket([]byte("key")); return err }), `bucket "meta" is missing`},
		"no revision":       {withRecord("key", []byte("k"), []byte("v")), "is not a valid revision"},
		"no record":         {withRecord("key", recordKeyOf(2, 0, false), []byte{0xff}), "cannot be decoded"},
		"wrong revision":    {withRecord("key", recordKeyOf(2, 0, false), []byte("\n\x01k\x18\x09")), "contains revision 9"},
		"newer version":     {withRecord("conclave", []byte("format"), []byte{9}), "newer version"},
		"flipped in a page": {flipped(good, int(binary.NativeEndian.Uint64(good[32:]))*os.Getpagesize()+8), "at byte"},
	}

	usedSize := int(mustInspectSnapshot(t, fileOf(t, good)).Size) // no page beyond this size is in use
	for size := 512; size < usedSize; size += 1 + usedSize/60 {
		files[fmt.Sprintf("cut at %d", size)] = struct {
			data []byte
			want string
		}{good[:size], ""}
	}

	for name, tt := range files {
		path := fileOf(t, tt.data)
		_, err := Import(path, ImportOptions{Members: members(1)})
		wrongError := !errors.Is(err, ErrNotSnapshot) && !errors.Is(err, ErrNewerFormat)
		if wrongError || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", name, err)
		}

	}
}

// realSnapshot returns a snapshot of a real etcd server, without its checksum.
func realSnapshot(t testing.TB, minor string) []byte {
	t.Helper()
	data := testkit.Gunzip(t, filepath.Join("..", "..", "test", "snapshots", "testdata", "etcd-"+minor, "snapshot.db.gz"))
	return data[:len(data)-sha256.Size]
}

// A bit is flipped all over real snapshots, whose checksum is not checked here. Status and
// import either refuse the file in one line, or a member opens the resulting state.
func TestImport_flippedBitsOfRealSnapshots(t *testing.T) {
	t.Parallel()
	for _, minor := range []string{"3.4", "3.5", "3.6", "3.7"} {
		good := realSnapshot(t, minor)
		refused := 0
		step := testkit.Cases(1409, 211)
		for offset := 3; offset < len(good); offset += step {
			path := fileOf(t, flipped(good, offset))
			_, statusErr := InspectSnapshot(path)
			_, err := Import(path, ImportOptions{Members: members(1)})
			if err == nil {
				if statusErr != nil {
					t.Errorf("%s, flipped at byte %d: imported, and status says %v", minor, offset, statusErr)
				}
				closeMachine(t, openMachine(t, path))
				continue
			}

			if refused++; !errors.Is(err, ErrNotSnapshot) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s, flipped at byte %d: %v", minor, offset, err)
			}
		}

		if refused == 0 { // most of a file is free space
			t.Errorf("%s: none was refused", minor)
		}
	}
}

func flipped(data []byte, at int) []byte {
	out := bytes.Clone(data)
	out[at] ^= 0x10
	return out
}

// Reading any file ends with a state or an error. Most inputs have 60 KiB, so run it with
// -fuzzminimizetime 5x, or most of the time goes into minimizing them.
func FuzzImport(tf *testing.F) {
	f := testfuzz.New(tf, 40)
	for minor := 4; minor <= 7; minor += 3 {
		data, err := os.ReadFile(etcdFile(f, minor))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data, uint32(0), byte(0))
		f.Add(data, uint32(len(data)/2), byte(0x80))
	}
	for _, minor := range []string{"3.4", "3.5", "3.6", "3.7"} {
		f.Add(realSnapshot(f, minor), uint32(5000), byte(1))
	}

	f.Fuzz(func(t *testing.T, data []byte, at uint32, flip byte) {
		if len(data) > 1<<20 {
			return // a larger file shows nothing new, and takes the time of many small ones
		}
		if len(data) > 0 {
			data = bytes.Clone(data)
			data[int(at)%len(data)] ^= flip
		}

		path := fileOf(t, data)
		_, statusErr := InspectSnapshot(path)
		_, err := Import(path, ImportOptions{Members: members(1), Bump: 7})
		if err == nil && statusErr != nil {
			t.Errorf("imported a snapshot that InspectSnapshot rejects: %v", statusErr)
		}
		if err != nil {
			return
		}

		m := openMachine(t, path)
		if m.View().KV.Rev() < 7 {
			t.Errorf("revision %d", m.View().KV.Rev())
		}
		closeMachine(t, m)
	})
}
