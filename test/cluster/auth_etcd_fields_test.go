//go:build interop

package cluster_test

import (
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-kv/conclave/auth/token"
)

// authNames are the names of users and roles in generated requests. Only "app" exists, as both.
var authNames = []string{"", "app", "nobody", " ä\x00"}

// An authDifference is a class of requests that conclave refuses in its own way. docs/api.md lists them.
type authDifference struct {
	refusal string
	applies func(proto.Message) bool
}

var authDifferences = []authDifference{
	{"hashedPassword is not supported", func(req proto.Message) bool {
		r, ok := asNewPassword(req)
		return ok && r.GetPassword() == "" && r.GetHashedPassword() != ""
	}},
	{"the new password is empty", func(req proto.Message) bool {
		r, ok := req.(*pb.AuthUserChangePasswordRequest)
		return ok && strings.Trim(r.Password, "\x00") == ""
	}},
	{"password is longer than 72 bytes", func(req proto.Message) bool {
		r, ok := asNewPassword(req)
		return ok && len(r.GetPassword()) > 72
	}},
}

type newPassword interface {
	GetPassword() string
	GetHashedPassword() string
}

func asNewPassword(req proto.Message) (newPassword, bool) {
	if add, ok := req.(*pb.AuthUserAddRequest); ok && add.GetOptions().GetNoPassword() {
		return nil, false
	}
	r, ok := req.(newPassword)
	return r, ok
}

// authFieldValues returns the values to try for each field. Protobuf encodes an empty scalar as an absent one.
func authFieldValues(t *testing.T) map[protoreflect.Name][]any {
	t.Helper()
	hash, err := token.NewPasswords(token.MinCost).Hash(t.Context(), "hashed")
	if err != nil {
		t.Fatal(err)
	}

	var names []any
	for _, name := range authNames {
		names = append(names, name)
	}
	keys := []any{[]byte{}, []byte("k"), []byte("z"), []byte{0}}
	return map[protoreflect.Name][]any{
		"name": names, "user": names, "role": names,
		"key": keys, "range_end": keys,
		"password":       {"", "old", " ", "\x00", strings.Repeat("p", 72), strings.Repeat("p", 73)},
		"hashedPassword": {"", hash, "$not base64", base64.StdEncoding.EncodeToString([]byte("not a hash"))},
		"no_password":    {false, true},
		"permType":       {authpb.Permission_READ.Number(), authpb.Permission_WRITE.Number(), authpb.Permission_READWRITE.Number(), protoreflect.EnumNumber(7)},
	}
}

// allMessages returns a message for each combination of its fields' values. A nested message is also left out.
func allMessages(t *testing.T, desc protoreflect.MessageDescriptor, values map[protoreflect.Name][]any) []proto.Message {
	t.Helper()
	kind, err := protoregistry.GlobalTypes.FindMessageByName(desc.FullName())
	if err != nil {
		t.Fatal(err)
	}

	messages := []proto.Message{kind.New().Interface()}
	for i := range desc.Fields().Len() {
		field := desc.Fields().Get(i)
		choices := values[field.Name()]
		var next []proto.Message
		if field.Message() != nil {
			next = slices.Clone(messages)
			for _, nested := range allMessages(t, field.Message(), values) {
				choices = append(choices, nested.ProtoReflect())
			}
		}
		if len(choices) == 0 {
			t.Fatalf("authFieldValues lacks %s", field.FullName())
		}

		for _, m := range messages {
			for _, choice := range choices {
				variant := proto.Clone(m)
				variant.ProtoReflect().Set(field, protoreflect.ValueOf(choice))
				next = append(next, variant)
			}
		}
		messages = next
	}
	return messages
}

// authSubject is one of the two servers under comparison.
type authSubject struct {
	t       *testing.T
	member  *member
	conn    *grpc.ClientConn
	root    string // root's token
	sources int    // how many source addresses have been used
}

func newAuthSubject(t *testing.T, m *member) *authSubject {
	t.Helper()
	s := &authSubject{t: t, member: m, conn: dialWithoutRetries(t, m)}
	s.must(pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: "root", Password: "root"})
	s.must(pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	s.reset()
	return s
}

func (s *authSubject) send(method string, req proto.Message) string {
	return authResponse(s.t, s.conn, authStep{method, req, s.root})
}

func (s *authSubject) must(method string, req proto.Message) {
	if got := s.send(method, req); got != "done" {
		s.t.Fatalf("%s %v: %s", method, req, got)
	}
}

// reset enables authentication, and leaves only root and app, who may read k with the password "old".
func (s *authSubject) reset() {
	s.must(pb.Auth_AuthEnable_FullMethodName, &pb.AuthEnableRequest{})
	s.root = login(s.t, s.conn, "root")
	for _, name := range authNames[1:] {
		s.send(pb.Auth_UserDelete_FullMethodName, &pb.AuthUserDeleteRequest{Name: name})
		s.send(pb.Auth_RoleDelete_FullMethodName, &pb.AuthRoleDeleteRequest{Role: name})
	}

	s.must(pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: "app", Password: "old"})
	s.must(pb.Auth_RoleAdd_FullMethodName, &pb.AuthRoleAddRequest{Name: "app"})
	s.must(pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: "app", Role: "app"})
	s.must(pb.Auth_RoleGrantPermission_FullMethodName, &pb.AuthRoleGrantPermissionRequest{Name: "app", Perm: &authpb.Permission{Key: []byte("k")}})
}

// logins describes who can log in with the names and passwords that req may affect, and what they can then do.
func (s *authSubject) logins(req proto.Message) string {
	user := "app"
	passwords := []string{"", "old"}
	if r, ok := req.(interface {
		GetName() string
		GetPassword() string
	}); ok {
		user = r.GetName()
		passwords = append(passwords, "hashed", r.GetPassword())
	}

	var text strings.Builder
	for _, password := range passwords {
		fmt.Fprintf(&text, "\n  %q with %q: %s", user, password, s.access(user, password))
	}
	return text.String()
}

// access logs in from a new address, so that earlier failures cause no delay, and tries a read and a write.
func (s *authSubject) access(user, password string) string {
	s.sources++
	source := net.IPv4(127, 200, byte(s.sources>>8), byte(s.sources))
	conn := dialFrom(s.t, source.String(), "http://"+net.JoinHostPort(s.member.IP, s.member.ClientPort))
	defer conn.Close()

	r, err := pb.NewAuthClient(conn).Authenticate(s.t.Context(), &pb.AuthenticateRequest{Name: user, Password: password})
	if err != nil {
		return err.Error()
	}
	read := authResponse(s.t, conn, authStep{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("k")}, r.Token})
	write := authResponse(s.t, conn, authStep{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("k")}, r.Token})
	return "read: " + read + ", write: " + write
}

// Every field of every Auth request has the same effect on logins as in etcd, except for authDifferences.
// Those requests must be refused, and change nothing.
func TestAuth_everyFieldAsEtcd(t *testing.T) {
	t.Parallel()

	var mu sync.Mutex
	outcomes := map[string]int{}
	t.Cleanup(func() { // after the parallel subtests
		t.Log(outcomes)
		if want := len(authDifferences) + 1; len(outcomes) != want {
			t.Errorf("%d of %d outcomes occurred", len(outcomes), want)
		}
	})

	// The comparisons mostly wait, so several pairs of servers share them.
	const pairs = 4
	requests := allAuthRequests(t)
	for pair := range pairs {
		t.Run(strconv.Itoa(pair), func(t *testing.T) {
			t.Parallel()
			server, _, etcdServer, _ := startBesideEtcd(t)
			ours := newAuthSubject(t, server.member)
			etcd := newAuthSubject(t, etcdServer.member)

			for i := pair; i < len(requests); i += pairs {
				outcome := compareAuthRequest(t, ours, etcd, requests[i].method, requests[i].req)
				mu.Lock()
				outcomes[outcome]++
				mu.Unlock()
			}
		})
	}
}

// allAuthRequests returns the combinations of authFieldValues for every method of the Auth service.
func allAuthRequests(t *testing.T) []authStep {
	t.Helper()
	values := authFieldValues(t)
	methods := new(pb.AuthEnableRequest).ProtoReflect().Descriptor().ParentFile().Services().ByName("Auth").Methods()

	var requests []authStep
	for i := range methods.Len() {
		method := "/etcdserverpb.Auth/" + string(methods.Get(i).Name())
		for _, req := range allMessages(t, methods.Get(i).Input(), values) {
			requests = append(requests, authStep{method: method, req: req})
		}
	}
	return requests
}

// compareAuthRequest returns the refusal of the intended difference that applies to req, or "as etcd".
func compareAuthRequest(t *testing.T, ours, etcd *authSubject, method string, req proto.Message) string {
	t.Helper()
	outcome := "as etcd"
	got := ours.send(method, req)

	var want string
	if i := slices.IndexFunc(authDifferences, func(d authDifference) bool { return d.applies(req) }); i >= 0 {
		outcome = authDifferences[i].refusal
		if !strings.Contains(got, outcome) {
			t.Errorf("%s %v: %s, want %q", method, req, got, outcome)
		}
	} else if want = etcd.send(method, req); got != want {
		t.Errorf("%s %v\nconclave: %s\netcd:     %s", method, req, got, want)
	}

	if a, b := ours.logins(req), etcd.logins(req); a != b {
		t.Errorf("after %s %v\nconclave:%s\netcd:%s", method, req, a, b)
	}
	if got == "done" || want == "done" {
		ours.reset()
		etcd.reset()
	}
	return outcome
}
