package fsm

import (
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// timesLevel is the first feature level at which revisions have times.
const timesLevel = 6

const baseTime = 1_800_000_000

// applyAt applies and publishes an entry whose timestamp is the given number of seconds after baseTime.
func applyAt(t *testing.T, m *Machine, second int64, parts ...any) {
	t.Helper()
	m.Command(m.at.index+1, 2, (baseTime+second)*1e9, entryOf(t, 2, 0, parts...))
	m.Publish()
}

func toTimesLevel(id uint64) []any {
	return []any{KindAttributes, attributes(id, timesLevel), KindFeatureLevel, &conclavepb.FeatureLevel{Level: timesLevel}}
}

// wantTimes checks the seconds after baseTime of the revisions from 2 on; -1 means no time.
func wantTimes(t *testing.T, m *Machine, want ...int64) {
	t.Helper()
	r := &conclavepb.LookupRequest{}
	for rev := int64(2); rev <= m.View().KV.Rev(); rev++ {
		r.Revisions = append(r.Revisions, rev)
	}
	got := m.View().LookupTimes(r, 2*baseTime).GetTimes()
	for i := range got {
		got[i] = max(got[i]-baseTime, -1)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the times are %v, want %v", got, want)
	}
}

func revisionAt(m *Machine, second int64) int64 {
	return m.View().LookupTimes(&conclavepb.LookupRequest{Time: baseTime + second}, 2*baseTime).GetRevision()
}

// Members have the same records, however they group entries, restart, defragment or receive their state.
func TestTimes_sameOnAllMembers(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	var paths [2]string
	var machines [2]*Machine
	for i := range machines {
		paths[i] = filepath.Join(t.TempDir(), "db")
		must(t, digest.NewFile(paths[i]))
		machines[i] = openMachine(t, paths[i])
		machines[i].Configure(1, 1, members(1))
		applyAt(t, machines[i], 0, toTimesLevel(1)...)
	}

	var now, offset int64
	next := func() {
		index := machines[0].at.index + 1
		parts := []any{KindPut, put("k", "v")}
		switch now += rng.Int64N(3); rng.IntN(100) {
		case 0: // a leader with another clock
			offset = []int64{0, 0, -1, 3600, -3600, 4e7, -4e7}[rng.IntN(7)]
		case 1:
			parts = append(parts, KindCompact, &pb.CompactionRequest{Revision: machines[0].View().KV.Rev() - 400})
		}
		for _, m := range machines {
			m.Command(index, 2, (baseTime+now+offset)*1e9, entryOf(t, 2, 0, parts...))
		}
		machines[0].Publish()
	}

	for round := range 6 {
		for range 300 {
			next()
		}
		machines[1].Publish()
		commit(t, machines[0])
		commit(t, machines[1])

		switch round {
		case 1:
			installFrom(t, machines[1], machines[0], paths[1])
		case 2:
			closeMachine(t, machines[1])
			machines[1] = openMachine(t, paths[1])
		case 4:
			mustDefragment(t, machines[1], func() { next(); machines[1].Publish(); commit(t, machines[1]) })
			commit(t, machines[0])
		}

		if a, b := dump(t, machines[0], string(bucketTimes)), dump(t, machines[1], string(bucketTimes)); len(a) == 0 || len(a) > 4 || !maps.Equal(a, b) {
			t.Fatalf("round %d: the members have %d and %d records, which differ or are too many", round, len(a), len(b))
		}
	}

	for _, m := range machines {
		must(t, m.file.Load().view(digest.Verify))
		closeMachine(t, m)
	}
}

// While an older member may run, the file stays as that member would write it.
func TestTimes_waitForLevel(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	m.Configure(1, 1, members(1, 2))

	applyAt(t, m, 1, KindAttributes, attributes(2, timesLevel-1))
	applyAt(t, m, 2, append(toTimesLevel(1), KindPut, put("k", "v"))...)
	commit(t, m)
	must(t, m.file.Load().view(func(tx *bbolt.Tx) error {
		if tx.Bucket(bucketTimes) != nil {
			t.Error("times are recorded below their level")
		}
		return nil
	}))

	applyAt(t, m, 10, toTimesLevel(2)...)
	applyAt(t, m, 15, KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("none")})
	applyAt(t, m, 20, KindPut, put("k", "v"))
	applyNext(m, entryOf(t, 2, 0, KindPut, put("k", "v")))
	wantTimes(t, m, -1, 20, -1)
	if before, after := revisionAt(m, 9), revisionAt(m, 19); before != 0 || after != 2 {
		t.Errorf("before the level: revision %d, after it: %d", before, after)
	}
}

func TestTimes_notWhileFollowing(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	m.Configure(1, 1, members(1))
	applyAt(t, m, 0, toTimesLevel(1)...)
	for i, step := range []*conclavepb.FollowStep{
		beginStep, copyStep(1), feedStep(&conclavepb.FollowFeed{Copy: 1, Records: []*conclavepb.FollowRecord{recordAt(t, "a", 2, 0, false)}}),
		copiedStep(1, 0), switchOver, endStep(2),
	} {
		step = proto.CloneOf(step)
		step.Source = sourceClusterID
		applyAt(t, m, int64(10+i), KindFollow, step)
	}
	applyAt(t, m, 30, KindPut, put("k", "v"))
	wantTimes(t, m, -1, 30)
	if during, after := revisionAt(m, 13), revisionAt(m, 20); during != 0 || after != 2 {
		t.Errorf("while following: revision %d, afterwards: %d", during, after)
	}
}

// A snapshot has the times. A restored cluster keeps them, and does not attribute its own first writes to them.
func TestTimes_surviveRestore(t *testing.T) {
	old := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, old)
	old.Configure(1, 1, members(1))
	applyAt(t, old, 0, toTimesLevel(1)...)
	applyAt(t, old, 10, KindPut, put("k", "v"))
	applyAt(t, old, 20, KindPut, put("k", "v"))
	commit(t, old)

	for _, bump := range []uint64{0, 2} {
		path := filepath.Join(t.TempDir(), "db")
		writeSnapshot(t, old, path)
		s, err := OpenSnapshot(path)
		must(t, err)
		if r, err := s.LookupTimes(&conclavepb.LookupRequest{Time: baseTime + 25}, 2*baseTime); err != nil || r.GetRevision() != 3 {
			t.Errorf("in the snapshot: %v, %v", r, err)
		}
		must(t, s.Close())

		_, err = Import(path, ImportOptions{Members: members(7), Bump: bump})
		must(t, err)
		m := openMachine(t, path)
		applyAt(t, m, 30, KindPut, put("k", "v"))
		applyAt(t, m, 40, toTimesLevel(7)...)
		applyAt(t, m, 50, KindPut, put("k", "v"))
		wantTimes(t, m, slices.Concat([]int64{10, 20}, slices.Repeat([]int64{-1}, int(bump)+1), []int64{50})...)

		want := []int64{2, 0, 4}
		if bump > 0 {
			want = []int64{0, 0, 6}
		}
		if got := []int64{revisionAt(m, 15), revisionAt(m, 35), revisionAt(m, 45)}; !slices.Equal(got, want) {
			t.Errorf("bump %d: revisions %v, want %v", bump, got, want)
		}
		closeMachine(t, m)
	}
}
