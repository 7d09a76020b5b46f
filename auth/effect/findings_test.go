package effect

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	etcd "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// warningsFor returns the warnings about changes, on one line.
func warningsFor(t *testing.T, s *State, caller Caller, changes []*pb.AccessChange) string {
	t.Helper()
	findings, err := Preview(s, caller, changes)
	if err != nil {
		t.Fatal(err)
	}
	var parts []string
	for _, f := range findings {
		if f.GetSurprise() {
			parts = slices.Concat(parts, []string{f.GetText()}, f.GetDetails(), f.GetCommands())
		}
	}
	return strings.Join(parts, " | ")
}

func TestPreview_warnings(t *testing.T) {
	const narrow = "issue server *.a.example max 1"
	s := cluster(t,
		addRole("a"), permit("a", authpb.READ, "/a/", "/a0"), permit("a", authpb.READ, "/only", ""),
		addRole("b"), permit("b", authpb.READWRITE, "/a/x", ""),
		&pb.GrantRightRequest{Role: "a", Right: narrow}, &pb.GrantRightRequest{Role: "b", Right: "issue server *.example max 1"},
		addUser("app"), grantRole("app", "a"), grantRole("app", "b"), addUser("bob"), grantRole("bob", "root"), grantRole("bob", "b"),
		setRule("ci", "app", "x"), setRule("twin", "app", "x"))
	s.Certificates = []*pb.CertificateRecord{issued("1", "app", "app", "gone"), issued("2", "bob", "root", "")}
	s.JoinTokens = []*pb.JoinToken{{Id: []byte{1}, By: "bob", NotAfter: 200, Used: 1}, {Id: []byte{2}, By: "bob", NotAfter: 200}}

	for _, tt := range []struct {
		request proto.Message
		want    string // "" for no surprise
	}{
		{permit("a", authpb.READWRITE, "/a/", "/a0"), ""},
		{&etcd.AuthRoleRevokePermissionRequest{Role: "a", Key: []byte("/only")}, ""},
		{&etcd.AuthUserRevokeRoleRequest{Name: "bob", Role: "root"}, "can still be used | conclave join-token revoke 02"},
		{permit("a", authpb.WRITE, "/only", ""), "user app: loses read on /only, because"},
		{&etcd.AuthRoleDeleteRequest{Role: "a"}, "user app: still has access through | readwrite /a/x (role b)"},
		{&pb.RevokeRightRequest{Role: "a", Right: narrow}, "through | right issue server *.example max 1 (role b)"},
		{grantRole("app", "root"), `"ci" and its certificates stop working while user app has the role root`},
		{&etcd.AuthDisableRequest{}, `"ci" and its certificates stop working while authentication is disabled`},
		{&pb.LoginRuleChange{Remove: "ci"}, `"twin" still accepts the same tokens, as user app`},
		{deleteUser("app"), `"twin" is removed | these certificates never log in again, but are not revoked, so they can still connect | client certificate 1 `},
		{deleteUser("bob"), "originals of these renewals | client certificate 1 "},
		{deleteUser("bob"), "can still be used | conclave join-token revoke 02"},
		{&etcd.AuthUserChangePasswordRequest{Name: "bob"}, "can still log in with | client certificate 2 "},
		{&pb.RevokeRequest{User: "app"}, `its password | user app: can still log in with | login rule "ci"`},
		{&pb.RevokeRequest{User: "conclave://domain/user/app"}, "permanently | client certificate 1 "},
	} {
		got := warningsFor(t, s, asRoot, Changes(tt.request))
		if !strings.Contains(got, tt.want) || (tt.want == "" && got != "") {
			t.Errorf("%T{%[1]v}: got %q, want %q", tt.request, got, tt.want)
		}
	}

	s = &State{Auth: s.Auth, NoInventory: errors.New("no TLS")}
	if got := warningsFor(t, s, asRoot, Changes(deleteUser("app"))); !strings.Contains(got, "were not checked: no TLS") {
		t.Errorf("without the inventory: %q", got)
	}
}

func TestPreview_nestedPermissions(t *testing.T) {
	s := cluster(t, addRole("a"), permit("a", authpb.READWRITE, "/a/", "/a0"), permit("a", authpb.READ, "/a/old/", "/a/old0"),
		permit("a", authpb.READ, "/b/in/", "/b/in0"))

	assertWarnings(t, s, asRoot, permit("a", authpb.READ, "/a/new/", "/a/new0"), `^role a: read .*/a/new/ cannot restrict readwrite .*/a/, [^|]*$`)
	assertWarnings(t, s, asRoot, permit("a", authpb.WRITE, "/a/key", ""), `^role a: write /a/key cannot restrict`)
	assertWarnings(t, s, asRoot, permit("a", authpb.READWRITE, "/b/", "/b0"), `^role a: read .*/b/in/ cannot restrict [^|]*$`)

	for _, harmless := range []proto.Message{
		permit("a", authpb.READ, "/a/old/", "/a/old0"),
		permit("a", authpb.READ, "/a/x", "/b"),
		permit("a", authpb.WRITE, "/b/", "/b0"),
		permit("a", authpb.READWRITE, "/b/in/x/", "/b/in/x0"),
	} {
		assertWarnings(t, s, asRoot, harmless, `^$`)
	}
}

func TestCompare_lockout(t *testing.T) {
	s := cluster(t, addUser("bob"), grantRole("bob", "root"))
	s.Certificates = []*pb.CertificateRecord{issued("1", "bob", "root", ""), issued("2", "bob", "root", "")}
	certified := Caller{User: "bob", Serial: "1"}
	loggedIn := Caller{User: "bob", Password: true, NeedsLogin: true}
	withoutPassword := &etcd.AuthUserAddRequest{Name: "bob", Options: &authpb.UserAddOptions{NoPassword: true}}
	recreate := Changes(deleteUser("bob"), withoutPassword, grantRole("bob", "root"))

	for _, tt := range []struct {
		caller  Caller
		changes []*pb.AccessChange
		want    Lockout
	}{
		{certified, Changes(deleteUser("bob")), CallerNotAUser},
		{certified, Changes(&etcd.AuthUserRevokeRoleRequest{Name: "bob", Role: "root"}), CallerNotRoot},
		{certified, recreate, CertificateInvalid},
		{loggedIn, recreate, PasswordInvalid},
		{certified, Changes(&pb.RevokeRequest{Serial: "1"}), CertificateInvalid},
		{certified, Changes(&pb.RevokeRequest{Serial: "2"}), NoLockout},
		{certified, Changes(&pb.RevokeRequest{User: "bob"}), CertificateInvalid},
		{loggedIn, Changes(&pb.RevokeRequest{User: "bob"}), NoLockout},
		{certified, Changes(&etcd.AuthDisableRequest{}), NoLockout},
		{loggedIn, Changes(&etcd.AuthDisableRequest{}), LoginRequired},
	} {
		after, err := s.After(tt.changes)
		if err != nil {
			t.Fatal(err)
		}
		if got := compare(s, after, tt.caller).Lockout; got != tt.want {
			t.Errorf("%+v, %v: got %d, want %d", tt.caller, tt.changes, got, tt.want)
		}
	}
}

func TestObtainedBy_followsRenewals(t *testing.T) {
	expired := issued("expired", "app", "dave", "own")
	earlier := issued("earlier", "app", "app", "gone")
	expired.NotAfter = 99
	earlier.Issued = 49
	member := &pb.CertificateRecord{Serial: "member", Profile: "peer", Member: 1, By: "dave, join token 01", NotAfter: 200}
	s := &State{Auth: cluster(t).Auth, Now: 100, Certificates: []*pb.CertificateRecord{
		issued("own", "dave", "dave", ""), expired, earlier, member,
		issued("renewal", "app", "app", "expired"), issued("second", "app", "app", "renewal"),
		issued("possible", "app", "app", "gone"), issued("token", "web", "dave, join token 02", "own"),
		issued("unrelated", "app", "root", ""), issued("its renewal", "app", "app", "unrelated"),
		issued("similar name", "db", "dave2", ""),
	}}

	var got []string
	obtained, _ := s.ObtainedBy("dave", "")
	for _, c := range obtained.Certificates {
		got = append(got, c.GetSerial())
	}
	slices.Sort(got)
	if want := []string{"possible", "renewal", "second", "token"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPreview_escapesNamesAndKeys(t *testing.T) {
	s := cluster(t, addUser("a\nb"), addRole("r"), grantRole("a\nb", "r"))
	findings, err := Preview(s, asRoot, Changes(permit("r", authpb.READ, "\xff", "")))
	if err != nil || findings[0].GetText() != `user a\nb: gains read on \xff` {
		t.Errorf("got %v, %v", findings, err)
	}
}

func BenchmarkPreview_3000Users(b *testing.B) {
	requests := []proto.Message{addRole("r"), permit("r", authpb.READ, "a", "b")}
	var certificates []*pb.CertificateRecord
	for i := range 3000 {
		name := fmt.Sprint("user", i)
		requests = append(requests, addUser(name), grantRole(name, "r"))
		certificates = append(certificates, issued(name, name, "user0", ""))
	}
	s := cluster(b, requests...)
	s.Certificates = certificates

	for name, request := range map[string]proto.Message{
		"grant-role": grantRole("user1", "root"), "delete": deleteUser("user0"), "grant-permission": permit("r", authpb.WRITE, "a", "b"),
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := Preview(s, asRoot, Changes(request)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
