package member

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// newerFixtures are members of a later version, which understands the level after this version's
// newest. The first member is of this version.
func newerFixtures(t *testing.T, n int) []*fixture {
	t.Helper()
	all := newFixtures(t, n)
	for _, f := range all[1:] {
		if err := f.machine.Close(); err != nil {
			t.Fatal(err)
		}
		machine, err := fsm.Open(fsm.Options{Path: filepath.Join(f.dir, "db"), Quota: 64 << 20, Level: fsm.NewestLevel + 1, Log: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { machine.Close() })

		cfg := f.cfg
		cfg.Level = fsm.NewestLevel + 1
		cfg.Registry = prometheus.NewRegistry()
		f.Member = New(cfg, f.peer, machine)
	}
	return all
}

// A new cluster of two versions begins at the level of the older one, and stays there
// until an operator finishes the upgrade.
func TestMember_levelOfTheOldest(t *testing.T) {
	parallelUnlessShort(t)
	all := newerFixtures(t, 3)
	for _, f := range all {
		f.start(t)
	}

	old := all[0]
	newer := all[1:]
	testkit.Until(t, "all have reported their level", func() bool {
		return newer[0].View().Members.Capable() == fsm.NewestLevel
	})
	if _, err := newer[0].Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}

	testkit.Until(t, "the level of all", func() bool { return newer[0].View().Level == fsm.NewestLevel })
	if _, err := newer[0].proposer.Propose(testContext(t), fsm.ByMember, fsm.KindReserved, &pb.PutRequest{}); !errors.Is(err, ErrNotCapable) {
		t.Errorf("a kind of a higher level: %v", err)
	}
	if level := newer[0].View().Level; level != fsm.NewestLevel {
		t.Fatalf("level %d is active, and member %x does not understand it", level, old.ID())
	}

	if _, err := newer[0].MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: old.ID()}); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "all that are left understand more", func() bool {
		return newer[0].View().Members.Capable() == fsm.NewestLevel+1
	})
	if status, err := newer[0].UpgradeStatus(testContext(t)); err != nil || status.Level != fsm.NewestLevel || status.Capable != fsm.NewestLevel+1 || len(status.Members) != 2 {
		t.Errorf("before the upgrade is finished: %v, %v", status, err)
	}

	if status, err := newer[1].FinishUpgrade(testContext(t)); err != nil || status.Level != fsm.NewestLevel+1 {
		t.Errorf("finished: %v, %v", status, err)
	}
	for _, f := range newer {
		testkit.Until(t, "the higher level", func() bool { return f.View().Level == fsm.NewestLevel+1 })
	}
}
