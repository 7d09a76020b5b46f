package fsm

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

func TestMakeBackup_lostValue(t *testing.T) {
	m, _ := copySource(t, true, true)
	update := func(change func(*bbolt.Tx) error) { must(t, m.file.Load().db.Load().Update(change)) }
	id := revisionKey(1200, 0)
	otherID := revisionKey(1100, 0)
	record, err := m.ReadValue(id, []byte("ke"))
	must(t, err)

	m.Command(1202, 2, 0, entryOf(t, 2, 1202, KindLost, &conclavepb.ValueRevisions{Revisions: []*conclavepb.ValueRevision{{Id: id, Head: record}}}))
	m.Publish()
	commit(t, m)

	for _, forClient := range []func(*Backup, func() error) error{(*Backup).MakePlain, (*Backup).MakeNative} {
		if _, err := readBackup(m, forClient); !errors.Is(err, kv.ErrLost) {
			t.Errorf("a client's snapshot: %v", err)
		}
	}

	content, err := readBackup(m, (*Backup).MakeBackup)
	must(t, err)
	path := writeTempSnapshot(t, content)
	status, err := InspectSnapshot(path)
	incomplete, incompleteErr := Incomplete(path)
	if err != nil || incompleteErr != nil || !incomplete || status.Keys != 26 || status.Lost != `"ke" at revision 1200` {
		t.Errorf("%+v, %v; incomplete: %v, %v", status, err, incomplete, incompleteErr)
	}

	otherRecord, err := m.ReadValue(otherID, []byte("ki"))
	must(t, err)
	for want, copied := range map[error][]byte{kv.ErrLost: otherRecord, nil: record} {
		path := writeTempSnapshot(t, content)
		must(t, RestoreLost(path, map[string][]byte{string(id): copied}))
		file, err := OpenSnapshot(path)
		must(t, err)
		got, err := file.Range(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		if !errors.Is(err, want) || (err == nil && len(got.Kvs[4].Value) != 300) {
			t.Errorf("got %v, want %v", err, want)
		}
		must(t, file.Close())
	}

	// Another member may have this value, so the backup is left to that one.
	update(func(tx *bbolt.Tx) error { return flipStored(tx, "key", otherID) })
	if _, err := readBackup(m, (*Backup).MakeBackup); !errors.Is(err, kv.ErrCorrupt) || !strings.Contains(err.Error(), `"ki"`) {
		t.Errorf("with a damaged value: %v", err)
	}
}

// A placeholder that only waits for its removal does not cause a warning.
func TestImport_compactedLoss(t *testing.T) {
	m, path := copySource(t, true, false)
	id := revisionKey(1100, 0)
	record, err := m.ReadValue(id, []byte("ki"))
	must(t, err)
	m.Command(1202, 2, 0, entryOf(t, 2, 1202, KindLost, &conclavepb.ValueRevisions{Revisions: []*conclavepb.ValueRevision{{Id: id, Head: record}}}))
	m.Publish()
	must(t, m.Close())
	must(t, editSnapshot(path, func(tx *bbolt.Tx) error {
		return digest.Put(tx, bucketMeta, []byte("scheduledCompactRev"), revisionKey(1200, 0))
	}))
	if found, err := Import(path, ImportOptions{Members: members(9)}); err != nil || found.Warning != "" {
		t.Errorf("%+v, %v", found, err)
	}
}
