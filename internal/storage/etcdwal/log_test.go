package etcdwal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// writeLogDir creates a directory with log files of the given content.
func writeLogDir(t testing.TB, files ...[]byte) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for i, data := range files {
		name := filepath.Join(dir, "000000000000000"+string(rune('0'+i))+"-0000000000000000.wal")
		if err := os.WriteFile(name, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// etcd 3.4.23 and 3.7.3 wrote these logs for the same requests: two puts, a learner, a put.
// Members of 3.4 publish their names through the v2 API.
func TestRead_ofEtcd(t *testing.T) {
	for file, learner := range map[string]uint64{"etcd-3.4.wal": 0x2a7bffc74c56fa6f, "etcd-3.7.wal": 0x8a0477df41d689bf} {
		data, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil {
			t.Fatal(err)
		}

		l, err := Read(writeLogDir(t, data), 0)
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if l.Member != 0x5acfcab1007cb67b || l.Cluster != 0x47590d9ca0aed558 || len(l.Requests) != 3 || l.Commit < l.Requests[2].Index {
			t.Errorf("%s: %+v", file, l)
		}
		if len(l.Changes) != 2 || l.Changes[0].Kind != AddVoter || l.Changes[0].Member != l.Member ||
			l.Changes[1].Kind != AddLearner || l.Changes[1].Member != learner {
			t.Errorf("%s: changes %+v", file, l.Changes)
		}

		if l, err := Read(writeLogDir(t, data), l.Requests[1].Index); err != nil || len(l.Requests) != 1 {
			t.Errorf("%s, after the second request: %v, %v", file, l.Requests, err)
		}
	}
}

// A writer makes log files as etcd does.
type writer struct {
	out []byte
	sum uint32
}

// fields encodes a protobuf message whose field n has the nth value. A nil value omits its field.
func fields(values ...any) (out []byte) {
	for i, v := range values {
		number := protowire.Number(i + 1)
		switch v := v.(type) {
		case int:
			out = protowire.AppendVarint(protowire.AppendTag(out, number, protowire.VarintType), uint64(v))
		case []byte:
			out = protowire.AppendBytes(protowire.AppendTag(out, number, protowire.BytesType), v)
		}
	}
	return out
}

func (w *writer) record(kind int, data []byte) {
	if kind != kindChecksum {
		w.sum = crc32.Update(w.sum, castagnoli, data)
	}
	rec := fields(kind, int(w.sum), data)
	length := uint64(len(rec))
	if pad := (8 - len(rec)%8) % 8; pad > 0 {
		// As in etcd, records are padded to 8 bytes, and the top byte of the length has the size of the padding.
		length |= uint64(0x80|pad) << 56
		rec = append(rec, make([]byte, pad)...)
	}
	w.out = append(binary.LittleEndian.AppendUint64(w.out, length), rec...)
}

// begin starts a new file and returns the previous one.
func (w *writer) begin() (previous []byte) {
	previous, w.out = w.out, nil
	w.record(kindChecksum, nil)
	w.record(kindMetadata, fields(7, 8))
	return previous
}

func (w *writer) request(t testing.TB, index int, r *pb.InternalRaftRequest) {
	t.Helper()
	data, err := proto.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	w.record(kindEntry, fields(entryNormal, 1, index, data))
}

func TestRead_whatMatters(t *testing.T) {
	put := &pb.InternalRaftRequest{ID: 1, Put: &pb.PutRequest{Key: []byte("k")}}
	w := &writer{}
	w.begin()
	w.request(t, 1, put)
	w.request(t, 2, put)
	w.request(t, 3, put)
	w.record(kindEntry, fields(entryChange, 1, 4, fields(0, int(Remove), 9)))

	first := w.begin()
	w.request(t, 3, &pb.InternalRaftRequest{ID: 2, Range: &pb.RangeRequest{}}) // a new leader overwrites entries 3 and 4
	w.record(kindEntry, fields(entryNormal, 2, 4))
	w.request(t, 5, &pb.InternalRaftRequest{Header: &pb.RequestHeader{ID: 3}, Alarm: &pb.AlarmRequest{}})
	w.request(t, 6, &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE}})
	w.request(t, 7, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1}})
	w.record(kindState, fields(2, 0, 6))
	second := append(slices.Clone(w.out), make([]byte, 100)...) // preallocated space

	want := Log{Member: 7, Cluster: 8, Commit: 6, First: 1, last: 7, Published: map[uint64][]byte{}, Changes: []Change{}, applied: []uint64{1}, term: 1}
	want.Requests = []Request{{Entry: Entry{2, 1}}, {Entry: Entry{6, 1}}, {Entry{7, 1}, grantRequest, 1}}
	got, err := Read(writeLogDir(t, first, second), 1)
	got.marks = nil // see TestHistory
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}

	for name, files := range map[string][][]byte{
		"a changed byte":       {flipBit(first, len(first)-30), second},
		"a record cut off":     {first, w.out[:len(w.out)-3]},
		"a file missing":       {first, second, first},
		"another member's":     {first, slices.Concat(second[:len(w.out)], otherMemberRecord(w))},
		"a length without end": {first, append(slices.Clone(w.out), 1, 2, 3, 4, 5, 6, 7, 0)},
	} {
		if got, err := Read(writeLogDir(t, files...), 1); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}

	if _, err := Read(t.TempDir(), 0); err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("without a log: %v", err)
	}
}

// flipBit returns a copy of data with one bit flipped.
func flipBit(data []byte, offset int) []byte {
	data = slices.Clone(data)
	data[offset] ^= 1
	return data
}

// otherMemberRecord returns a metadata record of another member that continues w's checksum.
func otherMemberRecord(w *writer) []byte {
	next := writer{sum: w.sum}
	next.record(kindMetadata, fields(6, 8))
	return next.out
}

func FuzzRead(tf *testing.F) {
	f := testfuzz.New(tf, 100)
	for _, name := range []string{"etcd-3.4.wal", "etcd-3.7.wal"} {
		data, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		l := Log{Published: map[uint64][]byte{}}
		r := newRecordReader(bytes.NewReader(data), int64(len(data)), &checksum{})
		for more, _ := r.read(); more; more, _ = r.read() {
			if l.addRecord(r.kind, r.data, 3) != nil {
				return
			}
		}

		for kind := range uint64(kindSnapshot + 1) { // bypasses the checksum
			_ = l.addRecord(kind, data, 3)
		}
		if !slices.IsSortedFunc(l.Requests, func(a, b Request) int { return cmp.Compare(a.Index, b.Index) }) {
			t.Errorf("requests %v", l.Requests)
		}
	})
}
