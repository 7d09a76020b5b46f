package daemon

import (
	"testing"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/mesh"
)

// A member that is not in the plan connects while this one is still in its first start.
func TestCheckIncarnation_memberOutsideThePlan(t *testing.T) {
	together := &datadir.Restoration{Agreed: &restore.Status{}}
	for _, c := range []struct {
		name                  string
		restore               *datadir.Restoration
		recorded              bool
		incarnation           string
		wantRefusal, wantExit bool
	}{
		{"a standby that the faster hosts have added", together, true, "new", false, false},
		{"a member of the replaced cluster", together, true, "old", true, false},
		{"before the others have recorded this start", together, false, "new", true, true},
		{"after snapshot restore", &datadir.Restoration{}, true, "new", true, true},
		{"without a restore", nil, true, "new", true, true},
	} {
		h := &host.Host{Dir: &datadir.Dir{Path: t.TempDir()}}
		h.ID.Restore = c.restore
		h.ID.Predecessor = "old"
		g := &peerGate{attempt: &attempt{host: h, fatal: make(chan error, 1)}}
		g.recorded.Store(c.recorded)

		err := g.checkIncarnation(mesh.Hello{From: 7, Incarnation: c.incarnation})
		if exits := len(g.fatal) > 0; (err != nil) != c.wantRefusal || exits != c.wantExit {
			t.Errorf("%s: refusal %v, exit %v", c.name, err, exits)
		}
	}
}
