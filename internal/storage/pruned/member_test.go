package pruned_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair/merge"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

var membership = &conclavepb.Configuration{Servers: []*conclavepb.Server{{Id: 1, PeerUrls: []string{"http://m1:1"}}}}

func noPause() error { return nil }

// A member is a state machine with its file.
type member struct {
	*fsm.Machine
	t       *testing.T
	options fsm.Options
	floor   int64 // the lowest revision from which the model expects a watch to resume
}

func newMember(t *testing.T, o fsm.Options) *member {
	o.Path = filepath.Join(t.TempDir(), "db")
	o.Quota = 16 << 20
	o.Log = zerolog.Nop()
	m := &member{t: t, options: o}
	m.open()
	t.Cleanup(func() { _ = m.Close() })

	m.Configure(1, 1, membership)
	m.Publish()
	return m
}

func (m *member) open() {
	machine, err := fsm.Open(m.options)
	testkit.Must(m.t, err)
	m.Machine = machine
}

func (m *member) apply(origin fsm.Origin, kind fsm.Kind, request proto.Message) {
	entry, err := fsm.AppendRequest(fsm.AppendHeader(nil, 1, 0), kind, origin, request)
	testkit.Must(m.t, err)
	m.Command(m.Applied()+1, 1, 0, entry)
	m.Publish()
}

func (m *member) raiseLevel(level uint32) {
	m.apply(fsm.ByMember, fsm.KindAttributes, &conclavepb.Attributes{Member: 1, Level: level})
	m.apply(fsm.ByMember, fsm.KindFeatureLevel, &conclavepb.FeatureLevel{Level: level})
	m.floor = m.Revision()
}

func (m *member) finishPruning() {
	for m.Prune() {
		continue
	}
	testkit.Must(m.t, m.Commit())
}

func (m *member) restart() {
	testkit.Must(m.t, m.Close())
	m.open()
}

// receive installs a snapshot, which lacks the sender's latest step of pruning.
func (m *member) receive(sender *member) {
	testkit.Must(m.t, sender.Commit())
	sender.Prune()
	snapshot, err := sender.Snapshot()
	testkit.Must(m.t, err)
	defer snapshot.Close()

	var content bytes.Buffer
	_, err = snapshot.WriteTo(&content)
	testkit.Must(m.t, err)
	part := m.Path() + ".part"
	testkit.Must(m.t, os.WriteFile(part, content.Bytes(), 0o600))

	prepared, err := m.Prepare(part)
	testkit.Must(m.t, err)
	testkit.Must(m.t, os.Rename(part, m.Path()))
	testkit.Must(m.t, prepared.Install()())
	m.floor = sender.floor
}

func (m *member) defragment(meanwhile func()) {
	d, err := m.Defragment()
	testkit.Must(m.t, err)
	for more := true; more; {
		_, more, err = d.Step()
		testkit.Must(m.t, err)
		meanwhile()
		testkit.Must(m.t, m.Commit())
	}

	old, err := d.Finish()
	testkit.Must(m.t, err)
	testkit.Must(m.t, old.Close())
}

// damageAndRepair flips a bit of the summary. A file with checksums is then merged, as that of a sole member is.
func (m *member) damageAndRepair() {
	applied := m.Applied()
	testkit.Must(m.t, m.Close())
	edit(m.t, m.Path(), func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(pruned.Bucket)
		key, record := bucket.Cursor().First()
		record = bytes.Clone(record)
		record[len(record)/2] ^= 1
		return bucket.Put(key, record)
	})

	if m.options.Checksums {
		out := m.Path() + ".merged"
		testkit.Must(m.t, merge.Run(m.t.Context(), merge.Options{State: m.Path(), Out: out}))
		testkit.Must(m.t, os.Rename(out, m.Path()))
	}
	m.open()
	if m.Applied() != applied {
		m.t.Fatalf("the repair went back from entry %d to %d, and this test has no log", applied, m.Applied())
	}
	m.floor = m.Revision()
}

func edit(t *testing.T, path string, change func(*bbolt.Tx) error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true})
	testkit.Must(t, err)
	defer db.Close()
	testkit.Must(t, db.Update(change))
}

func hasSummary(t *testing.T, path string) (found bool) {
	edit(t, path, func(tx *bbolt.Tx) error {
		found = tx.Bucket(pruned.Bucket) != nil
		return nil
	})
	return found
}

// churn creates and deletes a key twice, and compacts automatically.
func (m *member) churn() {
	for range 2 {
		m.apply(fsm.Origin{}, fsm.KindPut, &pb.PutRequest{Key: []byte("busy")})
		m.apply(fsm.Origin{}, fsm.KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("busy")})
	}
	m.apply(fsm.ByMember, fsm.KindCompact, &pb.CompactionRequest{Revision: m.Revision()})
	m.finishPruning()
}

// wantFloor checks from which revision on a watch of a quiet key is served.
func (m *member) wantFloor(floor int64) {
	m.t.Helper()
	for start := int64(1); start <= m.Revision(); start++ {
		w := m.watch(kv.Watch{Key: []byte("quiet"), Start: start})
		w.finish()
		if w.canceled != (start < floor) {
			m.t.Errorf("watch from %d with floor %d: canceled is %t", start, floor, w.canceled)
		}
	}
}

func TestFloor_upgrade(t *testing.T) {
	m := newMember(t, fsm.Options{Checksums: true})
	m.raiseLevel(8)
	m.churn()
	m.wantFloor(m.Revision())

	testkit.Must(t, m.Close())
	if hasSummary(t, m.Path()) {
		t.Error("a file that version 0.5.0 may open has a summary")
	}

	m.open()
	m.raiseLevel(9)
	m.churn()
	m.wantFloor(m.floor)
}

func TestFloor_restore(t *testing.T) {
	m := newMember(t, fsm.Options{Checksums: true})
	m.raiseLevel(9)
	m.churn()
	m.wantFloor(2)

	testkit.Must(t, m.Close())
	_, err := fsm.Import(m.Path(), fsm.ImportOptions{Members: membership})
	testkit.Must(t, err)
	m.open()
	m.wantFloor(m.Revision())

	m.raiseLevel(9)
	m.churn()
	m.wantFloor(m.floor)
}

func TestFloor_follow(t *testing.T) {
	m := newMember(t, fsm.Options{})
	m.raiseLevel(9)
	for _, step := range []*conclavepb.FollowStep{
		{Step: &conclavepb.FollowStep_Begin{Begin: &conclavepb.FollowBegin{}}},
		{Step: &conclavepb.FollowStep_Copied{Copied: &conclavepb.FollowCopied{Compact: 10}}},
	} {
		m.apply(fsm.ByMember, fsm.KindFollow, step)
	}
	m.wantFloor(10)
}

func TestSummary_notInBackups(t *testing.T) {
	for _, checksums := range []bool{false, true} {
		m := newMember(t, fsm.Options{Checksums: checksums})
		m.raiseLevel(9)
		m.churn()

		for _, convert := range []func(*fsm.Backup, func() error) error{(*fsm.Backup).MakePlain, (*fsm.Backup).MakeBackup} {
			backup, err := m.Backup()
			testkit.Must(t, err)
			testkit.Must(t, convert(backup, noPause))
			content, err := io.ReadAll(backup)
			testkit.Must(t, err)
			testkit.Must(t, backup.Close())

			if bytes.Contains(content, pruned.Bucket) {
				t.Errorf("checksums %t: the copy has the summary", checksums)
			}
		}
	}
}
