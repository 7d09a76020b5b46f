package fsm

import (
	"errors"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// incarnationFile returns a snapshot with an incarnation ID and a branch.
func incarnationFile(t *testing.T, incarnation, branch string) string {
	path := etcdFile(t, 6)
	must(t, editSnapshotUnchecked(path, func(tx *bbolt.Tx) error {
		must(t, createBuckets(tx))
		own := tx.Bucket(bucketConclave)
		return errors.Join(own.Put(keyIncarnation, []byte(incarnation)), own.Put(keyBranch, []byte(branch)))
	}))
	return path
}

// withCAs adds the first CAs to a snapshot.
func withCAs(t *testing.T, path string, old ...*conclavepb.OldAccess) string {
	x := []byte("x")
	create, err := ledger.Create(&conclavepb.Generation{
		Number: 1, TrustDomain: "td", PeerCa: x, PeerCaCross: x, ClientCa: x, SealedPeerKey: x, SealedClientKey: x, OldAccess: old,
	})
	must(t, err)
	must(t, editSnapshotUnchecked(path, func(tx *bbolt.Tx) error {
		must(t, ledger.CreateBuckets(tx))
		l, err := ledger.Open(tx)
		must(t, err)
		l.SetLevel(NewestLevel)
		_, err = l.Apply(create)
		must(t, err)
		_, changes := l.Freeze()
		return changes.Write(tx)
	}))
	return path
}

func TestReplaceLedger_snapshotBeforeAdoption(t *testing.T) {
	old := &conclavepb.OldAccess{Member: 1}

	for name, c := range map[string]struct {
		snapshot, newer string
		accepted        bool
	}{
		"same cluster":  {incarnationFile(t, "11", ""), withCAs(t, incarnationFile(t, "11", ""), old), true},
		"successor":     {incarnationFile(t, "11", ""), withCAs(t, incarnationFile(t, "22", `22 {"parent":"11"}`), old), true},
		"saved by etcd": {etcdFile(t, 6), withCAs(t, incarnationFile(t, "22", ""), old), true},
		"other cluster": {incarnationFile(t, "11", ""), withCAs(t, incarnationFile(t, "22", ""), old), false},
		"no adoption":   {etcdFile(t, 6), withCAs(t, incarnationFile(t, "22", "")), false},
		"no CAs":        {incarnationFile(t, "11", ""), incarnationFile(t, "11", ""), false},
	} {
		refusal := ReplaceLedger(c.snapshot, c.newer, 0)
		view, err := ReadLedger(c.snapshot)
		must(t, err)

		if hasCAs := view.Trust() != nil; hasCAs != c.accepted || (refusal == nil) != c.accepted {
			t.Errorf("%s: %v; has CAs: %t", name, refusal, hasCAs)
		}
	}
}
