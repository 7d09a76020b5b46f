package member

import (
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
)

// While the disk cannot keep up with one client, the writes of another one are accepted.
func TestMember_slowDiskSparesOtherCallers(t *testing.T) {
	f := newFixtures(t, 1)[0]
	diskReleased := make(chan struct{})
	release := sync.OnceFunc(func() { close(diskReleased) })
	f.backlogLimit = 4 << 20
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
