package fsm

import (
	"cmp"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var keyBranch = []byte("branch")

// Branch says which branch of its backups a cluster writes. It is zero until the cluster records
// where it came from. Import removes it with the incarnation ID.
type Branch struct {
	ID string
	// Record describes the origin of the branch. The state machine does not interpret it.
	Record string
}

// BranchID returns the ID in the names of the cluster's backups. That is the incarnation ID, unless
// the cluster has started another branch after a rollback.
func (v *View) BranchID() string { return cmp.Or(v.Branch.ID, v.Incarnation) }

// applyBranch ignores a request that is based on an earlier branch, because several members may
// notice the same event.
func (m *Machine) applyBranch(index uint64, body []byte) {
	var r conclavepb.BackupBranch
	m.decode(index, body, &r)
	if r.Replaces == m.branch.ID {
		m.branch = Branch{ID: r.Id, Record: r.Record}
		m.changed.branch = m.branch
	}
}

func (b Branch) row() []byte { return []byte(b.ID + " " + b.Record) }

func loadBranch(tx *bbolt.Tx) (b Branch) {
	b.ID, b.Record, _ = strings.Cut(string(conclaveValue(tx, keyBranch)), " ")
	return b
}
