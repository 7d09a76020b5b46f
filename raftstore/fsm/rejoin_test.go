package fsm

import (
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestMembers_mayRejoin(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	defer func() { closeMachine(t, m) }()

	index := uint64(0)
	apply := func(parts ...any) {
		index++
		m.Command(index, 1, 0, entryOf(t, 1, index, parts...))
	}
	configure := func(conf *conclavepb.Configuration) {
		index++
		m.Configure(index, 1, conf)
	}
	restart := func() {
		m.Publish()
		closeMachine(t, m)
		m = openMachine(t, path)
	}
	want := func(when string, id uint64, mayRejoin bool) {
		t.Helper()
		restart()
		if former, removed := m.View().Members.Formers()[id]; !removed || former.MayRejoin != mayRejoin {
			t.Errorf("%s: the former member is %+v", when, former)
		}
	}

	configure(members(1))
	apply(KindAttributes, attributes(1, NewestLevel), KindFeatureLevel, &conclavepb.FeatureLevel{Level: NewestLevel})
	configure(members(1, 2, 3))
	apply(KindRejoin, &conclavepb.Rejoin{Member: 2, Allowed: true}, KindRejoin, &conclavepb.Rejoin{Member: 3, Allowed: true})
	restart()

	apply(KindRejoin, &conclavepb.Rejoin{Member: 3})
	configure(members(1, 2))
	want("after the mark was cleared", 3, false)
	apply(KindRejoin, &conclavepb.Rejoin{Member: 3, Allowed: true})
	want("after a late mark", 3, false)

	configure(members(1))
	want("after a marked removal", 2, true)

	successor := members(1, 2)
	successor.Servers[1].Id = 4
	configure(successor)
	want("after its address was added again", 2, false)
}
