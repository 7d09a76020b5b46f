package membership

import (
	"errors"
	"testing"

	"github.com/conclave-kv/conclave/raftstore"
)

func TestCheckChange_protectsQuorum(t *testing.T) {
	add := raftstore.Change{Op: raftstore.OpAdd, ID: 9}
	addLearner := raftstore.Change{Op: raftstore.OpAddLearner, ID: 9}
	remove := func(id uint64) raftstore.Change { return raftstore.Change{Op: raftstore.OpRemove, ID: id} }

	for _, tt := range []struct {
		name, cluster string
		change        raftstore.Change
		want          error
	}{
		{"add to a healthy cluster", "VVV", add, nil},
		{"grow a single member", "V", add, nil},
		{"add before the last one has started", "Vu", add, ErrNotEnoughStarted},
		{"add while one is down", "VVd", add, ErrUnhealthy},
		{"add just after a reconnect", "VVr", add, ErrUnhealthy},
		{"a learner does not count as healthy", "VVdL", add, ErrUnhealthy},
		{"add a learner while one is down", "VVd", addLearner, ErrUnhealthy},
		{"remove from a healthy cluster", "VVV", remove(2), nil},
		{"remove the member that is down", "VVd", remove(3), nil},
		{"remove a healthy member while one is down", "VVd", remove(2), ErrUnhealthy},
		{"remove this member while one is down", "VVd", remove(1), ErrUnhealthy},
		{"remove a started member of too few", "VVu", remove(2), ErrNotEnoughStarted},
		{"remove a learner without a quorum", "VddL", remove(4), nil},
	} {
		m, host := newCluster(t, tt.cluster)
		if err := m.checkChange(tt.change, host.View().Members); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", tt.name, err, tt.want)
		}

		m.cfg.StrictReconfig = false
		if err := m.checkChange(tt.change, host.View().Members); err != nil {
			t.Errorf("%s, without the strict check: %v", tt.name, err)
		}
	}
}

func TestCheckPromotion_needsStartedQuorum(t *testing.T) {
	for cluster, want := range map[string]error{"VVuL": nil, "VuuL": ErrNotEnoughStarted} {
		m, host := newCluster(t, cluster)
		if err := m.checkPromotion(host.View().Members); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", cluster, err, want)
		}
	}
}
