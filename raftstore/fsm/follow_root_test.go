package fsm

import (
	"errors"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/ledger"
)

func TestFollow_initialRoot(t *testing.T) {
	withoutPassword := func(name string) *pb.AuthUserAddRequest {
		return &pb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: true}}
	}

	for name, c := range map[string]struct {
		level uint32
		user  *pb.AuthUserAddRequest
		want  error
	}{
		"root":                 {feature.RootSetUp, withoutPassword("root"), nil},
		"root at an old level": {feature.RootSetUp - 1, withoutPassword("root"), ErrNotEmpty},
		"root with a password": {feature.RootSetUp, &pb.AuthUserAddRequest{Name: "root", HashedPassword: "eA=="}, ErrNotEmpty},
		"another user":         {feature.RootSetUp, withoutPassword("amy"), ErrNotEmpty},
	} {
		f := newFollowerWithCA(t, filepath.Join(t.TempDir(), "db"), c.level)
		testkit.Must(t, f.ask(KindUserAdd, c.user))
		if err := f.step(beginStep); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		f.Close()
	}
}

// At an old level, root is like any other user, and the state has no auth revision.
func TestFollow_deletedRoot(t *testing.T) {
	for level, want := range map[uint32]struct {
		certificate  ledger.Status
		authRevision uint64
	}{
		feature.RootSetUp - 1: {ledger.UserDeleted, 0},
		feature.RootSetUp:     {ledger.Valid, 1},
	} {
		path := filepath.Join(t.TempDir(), "db")
		f := newFollowerWithCA(t, path, level)
		f.mustStep(beginStep, usersStep("root"), usersStep())
		testkit.Must(t, f.Close())

		f = newFollower(t, path)
		if got := f.View().Ledger.Status([]byte("x"), "root"); got != want.certificate {
			t.Errorf("level %d: root's certificate has status %v, want %v", level, got, want.certificate)
		}
		if got := f.View().Following.State().GetAuthRevision(); got != want.authRevision {
			t.Errorf("level %d: the source's auth revision is %d, want %d", level, got, want.authRevision)
		}
		f.Close()
	}
}
