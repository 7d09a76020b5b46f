package etcdwal

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func (w *writer) position(t *testing.T, commit int, db Database) Position {
	t.Helper()
	w.record(kindState, fields(2, 0, commit))
	l, err := Read(writeLogDir(t, w.out), db.Index)
	if err != nil {
		t.Fatal(err)
	}
	return l.Position(db)
}

// puts returns a log with a put for each term, from the entry first on.
func puts(key string, first int, terms ...int) *writer {
	w := &writer{}
	w.begin()
	for i, term := range terms {
		w.record(kindEntry, fields(entryNormal, term, first+i, fields(first+i, nil, nil, fields([]byte(key)))))
	}
	return w
}

// The database has lease 1, is compacted at revision 5, and records no index for any of that, as in etcd 3.4.
func TestPosition_requestsWithoutAnIndex(t *testing.T) {
	type request = pb.InternalRaftRequest
	grant := func(id int64) *request { return &request{LeaseGrant: &pb.LeaseGrantRequest{ID: id, TTL: 9}} }
	revoke := func(id int64) *request { return &request{LeaseRevoke: &pb.LeaseRevokeRequest{ID: id}} }
	compact := func(rev int64) *request { return &request{Compaction: &pb.CompactionRequest{Revision: rev}} }

	for name, tt := range map[string]struct {
		log  []*request
		want uint64
	}{
		"all applied":          {[]*request{grant(1), grant(2), compact(5), revoke(2), revoke(3), {ID: 1}}, 6},
		"a missing grant":      {[]*request{grant(1), grant(2), revoke(3)}, 1},
		"a missing revocation": {[]*request{revoke(2), revoke(1)}, 1},
		"a missing compaction": {[]*request{compact(6)}, 0},
		"a reused ID":          {[]*request{revoke(1), grant(1)}, 0},
		"a put":                {[]*request{grant(1), {Put: &pb.PutRequest{}}, revoke(2)}, 1},
	} {
		w := puts("", 1)
		for i, r := range tt.log {
			w.request(t, i+1, r)
		}

		if got := w.position(t, len(tt.log), Database{Compacted: 5, Leases: map[int64]bool{1: true}}); got.Index != tt.want {
			t.Errorf("%s: %+v, want index %d", name, got, tt.want)
		}
	}
}

func TestPosition_tail(t *testing.T) {
	w := puts("k", 1, 2, 2, 2, 2, 3, 3)
	w.record(kindEntry, fields(entryChange, 3, 7, fields(0, int(Remove), 9)))
	p := w.position(t, 2, Database{Index: 1})
	if p.Index != 1 || p.LastWrite != 2 || p.Change != 7 || p.Restored || !slices.Equal(p.Pending, []Entry{{4, 2}, {6, 3}}) {
		t.Errorf("got %+v", p)
	}
	p = w.position(t, 2, Database{Index: 7})
	if p.Index != 7 || p.LastWrite != 6 || p.Change != 0 || p.Pending != nil {
		t.Errorf("with a database beyond the commit index: %+v", p)
	}
}

func TestPosition_snapshotNotInPlace(t *testing.T) {
	db := Database{Dir: t.TempDir(), Index: 2}
	if err := os.WriteFile(filepath.Join(db.Dir, "0000000000000009.snap.db"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	w := puts("k", 1, 2, 2)
	w.record(kindSnapshot, fields(9, 3))
	if p := w.position(t, 9, db); p.Index != 2 || p.LastWrite != 9 {
		t.Errorf("got %+v", p)
	}
}

func TestHistory(t *testing.T) {
	reference := puts("k", 1, 2, 2, 2, 4, 4).position(t, 5, Database{}).History
	replaced := puts("k", 1, 2, 2, 3, 3, 3)
	replaced.record(kindSnapshot, fields(4, 4))

	for name, tt := range map[string]struct {
		log    *writer
		commit int
		want   bool
	}{
		"behind":                 {puts("k", 1, 2, 2), 2, false},
		"purged within a term":   {puts("k", 2, 2, 2, 4, 4), 5, false},
		"an uncommitted tail":    {puts("k", 1, 2, 2, 3), 2, false},
		"replaced by a snapshot": {replaced, 4, false},
		"other terms":            {puts("k", 1, 2, 2, 2, 2), 4, true},
		"other requests":         {puts("other", 1, 2, 2), 2, true},
	} {
		h := tt.log.position(t, tt.commit, Database{}).History
		if h.Contradicts(reference) != tt.want || reference.Contradicts(h) != tt.want {
			t.Errorf("%s: %+v against %+v, want %v", name, h, reference, tt.want)
		}
	}
}
