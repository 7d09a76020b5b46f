package auth

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestIssue_spelling(t *testing.T) {
	for right, good := range map[string]bool{
		"issue client app-* max 20": true, "issue client app-7 max 1": true, "issue client * max 3": true,
		"issue server *.example.com max 5": true, "issue server 10.0.0.7 max 1": true, "issue server ::1 max 1": true,
		"issue": false, "issue client app-*": false, "issue client app-* max 0": false, "issue client app-* max 10001": false,
		"issue client app-* max 020": false, "issue client  app-* max 20": false, "issue client a*b max 20": false,
		"issue peer m1 max 1": false, "issue server * max 1": false, "issue server web-* max 1": false,
		"issue server *. max 1": false, "issue server Web max 1": false, "issue client app-* max -1": false,
	} {
		if err := CheckRight(right); (err == nil) != good {
			t.Errorf("%q: %v", right, err)
		}
	}
}

// The privilege to issue certificates does not cover root, or any user with more access than the caller.
func TestIssue_allowedSubjects(t *testing.T) {
	b := newFixture(t)
	grant := func(role string, rights ...string) {
		for _, right := range rights {
			must(t, b.RoleGrantRight(&conclavepb.GrantRightRequest{Role: role, Right: right}))
		}
	}

	b.addRole("ci", perm(readWrite, "/app/", "/app0"))
	grant("ci", "issue client * max 20", "issue server *.example.com max 5")
	b.addRole("app", perm(read, "/app/", "/app0"))
	b.addRole("wide", perm(read, "/", "0"))
	b.addRole("saves")
	grant("saves", Backup)
	b.addRole("also")
	grant("also", "issue client * max 20")

	b.addUser("ci", "ci")
	b.addUser("app-1", "app")
	b.addUser("idle")
	b.addUser("operator", "wide")
	b.addUser("saver", "saves")
	b.addUser("other", "also")
	b.addUser("admin", Root)
	b.enable()
	b.commit()

	for _, c := range []struct {
		r   *conclavepb.IssueRequest
		may bool
	}{
		{&conclavepb.IssueRequest{Profile: "client", Cn: "app-1"}, true},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "idle"}, true},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "ci"}, true},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "app-1", LifetimeSeconds: maxLifetime + 1}, false},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "operator"}, false},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "saver"}, false},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "other"}, false}, // this user has a separate quota
		{&conclavepb.IssueRequest{Profile: "client", Cn: Root}, false},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "admin"}, false},
		{&conclavepb.IssueRequest{Profile: "client", Cn: "nobody"}, false}, // this user could later be created with the role root
		{&conclavepb.IssueRequest{Profile: "server", Cn: "web.example.com", Hosts: []string{"web.example.com"}}, true},
		{&conclavepb.IssueRequest{Profile: "server", Cn: "web.example.com", Hosts: []string{"web.example.com", "example.com"}}, false},
		{&conclavepb.IssueRequest{Profile: "server", Cn: "web.example.com", Hosts: []string{"*.example.com"}}, false},
		{&conclavepb.IssueRequest{Profile: "server", Cn: "web.example.org", Hosts: []string{"web.example.com"}}, false},
		{&conclavepb.IssueRequest{Profile: "peer", Cn: "web.example.com", Hosts: []string{"web.example.com"}}, false},
	} {
		if err := b.authorize("ci", conclavepb.PKI_Issue_FullMethodName, c.r, nil); (err == nil) != c.may {
			t.Errorf("%v: %v, want %t", c.r, err, c.may)
		}
		if quotas, err := b.Current().Quotas("ci", c.r); (err == nil) != c.may || (len(quotas) == 1) != c.may {
			t.Errorf("%v: quotas %v, %v", c.r, quotas, err)
		}
	}

	if err := b.authorize("app-1", conclavepb.PKI_Issue_FullMethodName, &conclavepb.IssueRequest{Profile: "client", Cn: "idle"}, nil); err == nil {
		t.Error("a user without the privilege may issue a certificate")
	}
}

func TestIssue_rootHasNoQuota(t *testing.T) {
	b := newFixture(t)
	b.addRole("r")
	for _, right := range []string{Renew, "issue client alice max 1"} {
		must(t, b.RoleGrantRight(&conclavepb.GrantRightRequest{Role: "r", Right: right}))
	}
	b.addUser("alice", "r")

	alice := &conclavepb.IssueRequest{Profile: "client", Cn: "alice"}
	if got, err := b.Current().Quotas("alice", alice); got != nil || err != nil {
		t.Errorf("while authentication is off: %v, %v", got, err)
	}

	b.enable()
	for _, user := range []string{Root, "alice"} { // alice renews her own certificate
		if got, err := b.Current().Quotas(user, alice); got != nil || err != nil {
			t.Errorf("%s: %v, %v", user, got, err)
		}
	}

	// Losing the privilege between authorization and this call must not lift the quotas.
	must(t, b.UserRevokeRole(&pb.AuthUserRevokeRoleRequest{Name: "alice", Role: "r"}))
	if got, err := b.Current().Quotas("alice", alice); !errors.Is(err, ErrPermissionDenied) {
		t.Errorf("without the privilege: %v, %v", got, err)
	}
}
