package member

import (
	"errors"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Limits are refused while a member may not understand them.
func TestMember_limitsNeedFeatureLevel(t *testing.T) {
	all := newFixtures(t, 2)
	all[0].cfg.Level = 3
	for _, f := range all {
		f.start(t)
	}
	testkit.Until(t, "the level of both", func() bool { return all[1].View().Level == 3 })
	subject := &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Prefix{}}
	if _, err := all[1].SetLimit(testContext(t), &conclavepb.Limit{Subject: subject, Reads: 1}); !errors.Is(err, ErrNotCapable) {
		t.Errorf("set: %v", err)
	}
	if _, err := all[1].RemoveLimit(testContext(t), &conclavepb.RemoveLimitRequest{Subject: subject}); !errors.Is(err, ErrNotCapable) {
		t.Errorf("removed: %v", err)
	}
}

// While the disk cannot keep up with one client, the writes of another one are accepted.
func TestMember_slowDiskSparesOtherCallers(t *testing.T) {
	f := newFixtures(t, 1)[0]
	diskReleased := make(chan struct{})
	release := sync.OnceFunc(func() { close(diskReleased) })
	f.backlogLimit = 4 << 20
	f.cfg.Level = fsm.ChecksumLevel - 1 // a conversion would commit the backlog
	f.committer.write = func() error { <-diskReleased; return f.machine.Commit() }
	f.start(t)
	t.Cleanup(release)

	put := func(user string, size int) error {
		_, err := f.Put(auth.NewContext(testContext(t), &auth.Identity{User: user}), &pb.PutRequest{Key: []byte(user), Value: make([]byte, size)})
		return err
	}
	for range 9 { // the last one uses up its share
		if err := put("flood", 512<<10); err != nil {
			t.Fatal(err)
		}
	}

	delayed := make(chan error, 1)
	go func() { delayed <- put("flood", 1) }()
	for range 20 {
		if err := put("polite", 1<<10); err != nil {
			t.Errorf("another caller got %v", err)
		}
	}
	if len(delayed) > 0 {
		t.Fatalf("the flood did not wait: %v", <-delayed)
	}

	release()
	if err := <-delayed; err != nil {
		t.Errorf("when the disk had caught up, the flood got %v", err)
	}
}
