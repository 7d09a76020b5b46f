package effect

import (
	"regexp"
	"testing"

	etcd "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// assertWarnings fails unless the warnings about a request match the regular expression pattern.
func assertWarnings(t *testing.T, s *State, caller Caller, request proto.Message, pattern string) {
	t.Helper()
	if got := warningsFor(t, s, caller, Changes(request)); !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("%T{%[1]v}: got %q, want %q", request, got, pattern)
	}
}

func TestPreview_deletedUsersWithoutAuthentication(t *testing.T) {
	deleted := issued("1", "dave", "root", "")
	revoked := issued("2", "erin", "root", "")
	deleted.Revoked = 60
	deleted.Nameless = true
	revoked.Revoked = 60
	s := cluster(t, addUser("bob"), &etcd.AuthDisableRequest{})
	s.Certificates = []*pb.CertificateRecord{deleted, revoked, issued("3", "bob", "root", "")}

	assertWarnings(t, s, asRoot, deleteUser("bob"), `^these certificates of deleted .* revoke --user bob \| authentication is disabled`)
	assertWarnings(t, s, Caller{User: "bob", Serial: "3"}, deleteUser("bob"), `\(yours\) \| authentication is disabled`)
	assertWarnings(t, s, asRoot, &pb.RevokeRequest{User: "dave"}, `permanently \| client certificate 1 `)

	s.Auth = cluster(t).Auth
	assertWarnings(t, s, asRoot, &etcd.AuthDisableRequest{}, `^every client .* by root \| conclave cert revoke --user dave$`)

	s.Auth = cluster(t, addUser("dave")).Auth
	assertWarnings(t, s, asRoot, &etcd.AuthDisableRequest{}, `by root \| conclave cert revoke --only 1$`)
}

func TestPreview_demotionListsObtained(t *testing.T) {
	const right = "issue client app-* max 2"
	s := cluster(t, addUser("bob"), grantRole("bob", "root"), addUser("app-1"),
		addRole("d"), &pb.GrantRightRequest{Role: "d", Right: right}, addUser("dave"), grantRole("dave", "d"))
	s.Certificates = []*pb.CertificateRecord{issued("1", "root", "bob", ""), issued("2", "app-1", "dave", "")}

	assertWarnings(t, s, asRoot, &etcd.AuthUserRevokeRoleRequest{Name: "bob", Role: "root"}, `certificate 1 .*--issued-by bob$`)
	assertWarnings(t, s, asRoot, &pb.RevokeRightRequest{Role: "d", Right: right}, `certificate 2 .*--issued-by dave$`)
	assertWarnings(t, s, asRoot, &etcd.AuthRoleDeleteRequest{Role: "d"}, `certificate 2 .*--issued-by dave$`)
	assertWarnings(t, s, asRoot, &pb.GrantRightRequest{Role: "d", Right: "issue client app-* max 1"}, `^$`)
	assertWarnings(t, s, asRoot, grantRole("app-1", "root"), `new access \| client certificate 2 .*issued by dave$`)
}

func TestPreview_ruleWithoutOwnerAdmitsNobody(t *testing.T) {
	s := cluster(t, addUser("app"), setRule("old", "app", "ref:x"), setRule("twin", "app", "ref:x"))
	for _, rule := range s.Rules {
		rule.Issuer = "https://token.actions.githubusercontent.com"
	}
	assertWarnings(t, s, asRoot, &pb.LoginRuleChange{Remove: "twin"}, `^$`)
	assertWarnings(t, s, asRoot, &etcd.AuthUserChangePasswordRequest{Name: "app"}, `^$`)

	s.Auth = cluster(t, addUser("app"), &etcd.AuthDisableRequest{}).Auth
	assertWarnings(t, s, asRoot, &etcd.AuthEnableRequest{}, `^login rule "old" refuses new logins .* certificates work again`)
}

func TestObtainedBy_sparesWhatTheCallerIssuedBeforeARenewal(t *testing.T) {
	s := cluster(t)
	s.Certificates = []*pb.CertificateRecord{
		issued("1", "dave", "root", ""),
		issued("2", "carol", "dave", "1"),
		issued("3", "app", "dave", "1"),
		issued("4", "app", "carol", "2"),   // replaces 3
		issued("5", "carol", "carol", "2"), // the caller's
	}
	if o, _ := s.ObtainedBy("dave", "5"); len(o.Certificates) != 1 || o.Certificates[0].GetSerial() != "3" {
		t.Errorf("revokes %v, want only certificate 3", o.Certificates)
	}
}

func TestPreview_oldAccessRemains(t *testing.T) {
	s := cluster(t, addUser("bob"))
	s.OldAccess = []string{"the old CA remains"}
	assertWarnings(t, s, asRoot, deleteUser("bob"), `the old CA remains`)
	assertWarnings(t, s, asRoot, &pb.RevokeRequest{User: "bob"}, `the old CA remains`)
	assertWarnings(t, s, asRoot, addUser("carol"), `^$`)
}

func TestPreview_demotionStopsJoinTokens(t *testing.T) {
	s := cluster(t, addUser("bob"), grantRole("bob", "root"))
	s.JoinTokens = []*pb.JoinToken{{Id: []byte{1}, User: "root", By: "bob", ByAdministrator: true, NotAfter: 200}}
	demotion := &etcd.AuthUserRevokeRoleRequest{Name: "bob", Role: "root"}

	assertWarnings(t, s, asRoot, demotion, `^these unused join tokens stop working \| join token 01, [^|]*$`)
	assertWarnings(t, s, asRoot, &pb.RevokeRequest{User: "bob"}, `can still be used \| conclave join-token revoke 01$`)

	s.Auth = cluster(t, addUser("bob")).Auth
	if len(s.obtainedByNonRoot()) != 0 || len(s.TokensCreatedBy("bob")) != 1 {
		t.Error("the token of a former administrator must give no access, and still be revoked with that user")
	}
}
