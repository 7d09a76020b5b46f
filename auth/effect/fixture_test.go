package effect

import (
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	etcd "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var asRoot = Caller{User: auth.Root}

func addUser(name string) proto.Message    { return &etcd.AuthUserAddRequest{Name: name} }
func deleteUser(name string) proto.Message { return &etcd.AuthUserDeleteRequest{Name: name} }
func addRole(name string) proto.Message    { return &etcd.AuthRoleAddRequest{Name: name} }

func grantRole(user, role string) proto.Message {
	return &etcd.AuthUserGrantRoleRequest{User: user, Role: role}
}

func permit(role string, kind authpb.Permission_Type, key, end string) proto.Message {
	perm := &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}
	return &etcd.AuthRoleGrantPermissionRequest{Name: role, Perm: perm}
}

func setRule(name, user, sub string) proto.Message {
	return &pb.LoginRuleChange{Set: &pb.LoginRule{
		Name: name, User: user, Issuer: "https://issuer.example", Audience: "conclave", Claims: map[string]string{"sub": sub},
	}}
}

// cluster returns a state with authentication enabled and the user root, with requests applied on top.
func cluster(t testing.TB, requests ...proto.Message) *State {
	t.Helper()
	setup := Changes(addUser(auth.Root), grantRole(auth.Root, auth.Root), &etcd.AuthEnableRequest{})
	s, err := (&State{Auth: &auth.View{}}).After(append(setup, Changes(requests...)...))
	if err != nil {
		t.Fatal(err)
	}
	return &State{Auth: s.Auth, Rules: s.Rules, Now: 100}
}

// issued returns a valid client certificate that a user requested with the certificate parent.
func issued(serial, subject, requester, parent string) *pb.CertificateRecord {
	return &pb.CertificateRecord{
		Serial: serial, Profile: "client", Subject: subject, By: requester, RequestedWith: parent, Issued: 50, NotAfter: 200,
	}
}
