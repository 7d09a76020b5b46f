package auth

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The backup privilege allows only snapshots and backups, and is lost with the role. It is stored in
// a field that etcd ignores.
func TestRight_backup(t *testing.T) {
	b := newFixture(t)
	b.addRole("backup") // the role's name grants nothing
	b.addRole("r", perm(read, "a", ""))
	must(t, b.RoleGrantRight(&conclavepb.GrantRightRequest{Role: "r", Right: Backup}))
	b.addUser("named", "backup")
	b.addUser("saver", "r")
	b.enable()
	b.commit()
	b.Store = b.load()

	// The privilege changes the decision for the two backup methods, and for no other.
	for method := range rules {
		errWithout := b.authorize("named", method, nil, nil)
		errWith := b.authorize("saver", method, nil, nil)
		if isBackup := method == pb.Maintenance_Snapshot_FullMethodName || method == conclavepb.Backups_Take_FullMethodName; isBackup != ((errWithout == nil) != (errWith == nil)) {
			t.Errorf("%s: %v, with the privilege %v", method, errWithout, errWith)
		}
	}

	must(t, b.db.View(func(tx *bbolt.Tx) error {
		for name, rights := range map[string][]string{"r": {Backup}, "backup": nil} {
			value := tx.Bucket(bucketRoles).Get([]byte(name))
			var role authpb.Role
			must(t, proto.Unmarshal(value, &role))
			if got, err := conclavepb.RightsOf(&role); err != nil || !slices.Equal(got, rights) {
				t.Errorf("role %s is stored with the privileges %v, %v", name, got, err)
			}
			if len(role.GetKeyPermission()) != len(rights) {
				t.Errorf("etcd would see the permissions %v", role.GetKeyPermission())
			}
		}
		return nil
	}))

	token := b.Current().User("saver").Identity()
	snapshot := func() error {
		return Authorize(b.Current(), token, pb.Maintenance_Snapshot_FullMethodName, nil, nil)
	}
	must(t, snapshot())
	must(t, b.UserRevokeRole(&pb.AuthUserRevokeRoleRequest{Name: "saver", Role: "r"}))
	if err := snapshot(); !errors.Is(err, ErrOldRevision) {
		t.Errorf("with an identity from before the role was revoked: %v", err)
	}
	if err := b.authorize("saver", pb.Maintenance_Snapshot_FullMethodName, nil, nil); !errors.Is(err, ErrPermissionDenied) {
		t.Errorf("without the role: %v", err)
	}

	must(t, b.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: "saver", Role: "r"}))
	must(t, b.RoleRevokeRight(&conclavepb.RevokeRightRequest{Role: "r", Right: Backup}))
	if err := b.authorize("saver", pb.Maintenance_Snapshot_FullMethodName, nil, nil); !errors.Is(err, ErrPermissionDenied) {
		t.Errorf("without the privilege: %v", err)
	}

	if err := b.RoleRevokeRight(&conclavepb.RevokeRightRequest{Role: "r", Right: Backup}); !errors.Is(err, ErrRightNotGranted) {
		t.Errorf("revoked twice: %v", err)
	}
	if err := b.RoleGrantRight(&conclavepb.GrantRightRequest{Role: "none", Right: Backup}); !errors.Is(err, ErrRoleNotFound) {
		t.Errorf("granting to an unknown role: %v", err)
	}
	if CheckRight("everything") == nil || CheckRight("") == nil || CheckRight(Backup) != nil {
		t.Error("CheckRight does not distinguish valid from invalid privileges")
	}
}

// The renew privilege lets a user obtain certificates for their own name, with at most the default lifetime.
func TestRight_renew(t *testing.T) {
	b := newFixture(t)
	b.addRole("r")
	must(t, b.RoleGrantRight(&conclavepb.GrantRightRequest{Role: "r", Right: Renew}))
	b.addUser("alice", "r")
	b.addRole("none")
	b.addUser("bob", "none")
	b.enable()
	b.commit()

	for _, c := range []struct {
		user string
		r    *conclavepb.IssueRequest
		may  bool
	}{
		{"alice", &conclavepb.IssueRequest{Profile: "client", Cn: "alice"}, true},
		{"alice", &conclavepb.IssueRequest{Profile: "client", Cn: "alice", LifetimeSeconds: 90 * 24 * 3600}, true},
		{"alice", &conclavepb.IssueRequest{Profile: "client", Cn: "alice", LifetimeSeconds: 90*24*3600 + 1}, false},
		{"alice", &conclavepb.IssueRequest{Profile: "client", Cn: Root}, false},
		{"alice", &conclavepb.IssueRequest{Profile: "server", Cn: "alice"}, false},
		{"bob", &conclavepb.IssueRequest{Profile: "client", Cn: "bob"}, false},
		{Root, &conclavepb.IssueRequest{Profile: "server", Cn: "web"}, true},
	} {
		if err := b.authorize(c.user, conclavepb.PKI_Issue_FullMethodName, c.r, nil); (err == nil) != c.may {
			t.Errorf("%s, %v: %v, want %t", c.user, c.r, err, c.may)
		}
	}
}
