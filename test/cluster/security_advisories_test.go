package cluster_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// The tests here are named after advisories about etcd, and reproduce each one with every protocol and
// authentication method.

// advisoryFixture is a member with the users of setUpUsers, on which authentication is on.
type advisoryFixture struct {
	t     *testing.T
	c     *testcluster.Cluster
	url   string
	certs map[string]*tls.Config
	conns map[string]*grpc.ClientConn
}

// newAdvisoryFixture starts the member with the given value of --auth-token.
func newAdvisoryFixture(t *testing.T, tokens string) *advisoryFixture {
	c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) { cfg.AuthToken = tokens }})
	setUpUsers(t, secureClient(t, c, "admin"))
	return &advisoryFixture{t: t, c: c, url: c.Members[0].ClientURL, certs: map[string]*tls.Config{}, conns: map[string]*grpc.ClientConn{}}
}

// cert returns a TLS configuration with a certificate for name.
func (a *advisoryFixture) cert(name string) *tls.Config {
	if a.certs[name] == nil {
		a.certs[name] = a.c.ClientTLS(name)
	}
	return a.certs[name]
}

func (a *advisoryFixture) conn(name string) *grpc.ClientConn {
	a.t.Helper()
	if a.conns[name] == nil {
		conn, err := grpc.NewClient(strings.TrimPrefix(a.url, "https://"), testcluster.DialOption(a.t), grpc.WithTransportCredentials(credentials.NewTLS(a.cert(name))))
		if err != nil {
			a.t.Fatal(err)
		}
		a.t.Cleanup(func() { _ = conn.Close() })
		a.conns[name] = conn
	}
	return a.conns[name]
}

// senders returns the ways to send a request: with a token or a certificate, over gRPC or JSON. With a token, the
// certificate names no existing user.
func (a *advisoryFixture) senders() map[string]func(user, method, path string, req proto.Message) (answer string, err error) {
	overGRPC := func(ctx context.Context, cert, method string, req proto.Message) (string, error) {
		resp := newResponseFor(a.t, method)
		err := a.conn(cert).Invoke(ctx, method, req, resp)
		return protojson.Format(resp), err
	}

	overJSON := func(token, cert, path string, req proto.Message) (string, error) {
		code, answer := post(a.t, a.cert(cert), a.url, path, token, protojson.Format(req))
		if code != http.StatusOK {
			return "", errors.New(answer)
		}
		return answer, nil
	}

	const nobody = "nobody"
	return map[string]func(user, method, path string, req proto.Message) (string, error){
		"token": func(user, method, _ string, req proto.Message) (string, error) {
			return overGRPC(withToken(testContext(a.t), login(a.t, a.conn(nobody), user)), nobody, method, req)
		},
		"certificate": func(user, method, _ string, req proto.Message) (string, error) {
			return overGRPC(testContext(a.t), user, method, req)
		},
		"token, JSON": func(user, _, path string, req proto.Message) (string, error) {
			return overJSON(login(a.t, a.conn(nobody), user), nobody, path, req)
		},
		"certificate, JSON": func(user, _, path string, req proto.Message) (string, error) {
			return overJSON("", user, path, req)
		},
	}
}

// newResponseFor returns an empty response message for a method.
func newResponseFor(t *testing.T, method string) (resp proto.Message) {
	t.Helper()
	forEachMethod(func(m string, d protoreflect.MethodDescriptor) {
		if m == method {
			resp = dynamicpb.NewMessage(d.Output())
		}
	})
	if resp == nil {
		t.Fatalf("there is no method %s", method)
	}
	return resp
}

// call is a request with its gRPC method and JSON path.
type call struct {
	method, path string
	req          proto.Message
}

var (
	kvTxn = func(r *pb.TxnRequest) call { return call{pb.KV_Txn_FullMethodName, "/v3/kv/txn", r} }
	kvPut = func(r *pb.PutRequest) call { return call{pb.KV_Put_FullMethodName, "/v3/kv/put", r} }
)

// wantDenied checks that the calls are denied to user, however they are sent.
func (a *advisoryFixture) wantDenied(user string, calls ...call) {
	a.t.Helper()
	for transport, send := range a.senders() {
		for _, c := range calls {
			if resp, err := send(user, c.method, c.path, c.req); err == nil || !strings.Contains(err.Error(), "permission denied") {
				a.t.Errorf("%s of %s, %s: %s, %v", c.path, user, transport, resp, err)
			}
		}
	}
}

// wantAllowed checks that the calls succeed for user.
func (a *advisoryFixture) wantAllowed(user string, calls ...call) {
	a.t.Helper()
	for transport, send := range a.senders() {
		for _, c := range calls {
			if _, err := send(user, c.method, c.path, c.req); err != nil {
				a.t.Errorf("%s of %s, %s: %v", c.path, user, transport, err)
			}
		}
	}
}

// asRoot sends a call as root, and checks that it succeeds.
func (a *advisoryFixture) asRoot(c call) {
	a.t.Helper()
	if _, err := a.senders()["certificate"]("root", c.method, c.path, c.req); err != nil {
		a.t.Fatal(err)
	}
}

func txnWith(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }

func readsOp(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key)}}}
}

func putsOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func deletesOp(r *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func wrapTxn(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// A nested transaction reached keys that its user had no permission for.
func TestCVE202633343_nestedTransaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		nestedTransaction(newAdvisoryFixture(t, "simple"))
	})
}

func nestedTransaction(a *advisoryFixture) {
	deep := txnWith(readsOp("secret"))
	for range 3 {
		deep = &pb.TxnRequest{Failure: []*pb.RequestOp{wrapTxn(deep)}}
	}
	compared := txnWith(wrapTxn(&pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("secret"), Result: pb.Compare_GREATER}}}))
	a.wantDenied("alice",
		kvTxn(txnWith(wrapTxn(txnWith(readsOp("secret"))))), kvTxn(deep), kvTxn(compared),
		kvTxn(txnWith(putsOp(&pb.PutRequest{Key: []byte("a/1")}), wrapTxn(txnWith(putsOp(&pb.PutRequest{Key: []byte("secret")}))))),
		kvTxn(txnWith(wrapTxn(txnWith(deletesOp(&pb.DeleteRangeRequest{Key: []byte("a/"), RangeEnd: []byte("b")}))))),
	)
	a.wantAllowed("alice", kvTxn(txnWith(wrapTxn(txnWith(readsOp("a/1"))))))
}

// A user who may only write a key could read its previous value.
func TestPR21681_prevKVInTransaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		prevKVInTransaction(newAdvisoryFixture(t, "simple"))
	})
}

func prevKVInTransaction(a *advisoryFixture) {
	a.asRoot(call{pb.Auth_RoleGrantPermission_FullMethodName, "", &pb.AuthRoleGrantPermissionRequest{Name: "a", Perm: &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("blind")}}})
	writeOnlyKey := []byte("blind")
	a.wantAllowed("alice", kvTxn(txnWith(putsOp(&pb.PutRequest{Key: writeOnlyKey}))))
	a.wantDenied("alice",
		kvPut(&pb.PutRequest{Key: writeOnlyKey, PrevKv: true}),
		kvTxn(txnWith(putsOp(&pb.PutRequest{Key: writeOnlyKey, PrevKv: true}))), kvTxn(txnWith(deletesOp(&pb.DeleteRangeRequest{Key: writeOnlyKey, PrevKv: true}))),
		call{pb.KV_DeleteRange_FullMethodName, "/v3/kv/deleterange", &pb.DeleteRangeRequest{Key: writeOnlyKey, PrevKv: true}},
	)
}

// A key could be attached, in a transaction, to a lease whose other keys the user
// may not write, and the lease then revoked.
func TestPR21685_leaseInTransaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		leaseInTransaction(newAdvisoryFixture(t, "simple"))
	})
}

func leaseInTransaction(a *advisoryFixture) {
	a.asRoot(call{pb.Lease_LeaseGrant_FullMethodName, "", &pb.LeaseGrantRequest{ID: 7, TTL: 1000}})
	a.asRoot(kvPut(&pb.PutRequest{Key: []byte("secret"), Lease: 7}))
	attach := &pb.PutRequest{Key: []byte("a/1"), Lease: 7}
	revoke := &pb.LeaseRevokeRequest{ID: 7}
	a.wantDenied("alice", kvPut(attach), kvTxn(txnWith(putsOp(attach))), kvTxn(txnWith(wrapTxn(txnWith(putsOp(attach))))),
		call{pb.Lease_LeaseRevoke_FullMethodName, "/v3/lease/revoke", revoke}, call{pb.Lease_LeaseRevoke_FullMethodName, "/v3/kv/lease/revoke", revoke})
}

// LeaseTimeToLive returned the names of keys to everybody.
func TestCVE202332082_leaseTimeToLive(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		leaseTimeToLive(newAdvisoryFixture(t, "simple"))
	})
}

func leaseTimeToLive(a *advisoryFixture) {
	a.asRoot(call{pb.Lease_LeaseGrant_FullMethodName, "", &pb.LeaseGrantRequest{ID: 8, TTL: 1000}})
	a.asRoot(kvPut(&pb.PutRequest{Key: []byte("secret"), Lease: 8}))
	timeToLive := func(keys bool) call {
		return call{pb.Lease_LeaseTimeToLive_FullMethodName, "/v3/lease/timetolive", &pb.LeaseTimeToLiveRequest{ID: 8, Keys: keys}}
	}
	a.wantDenied("poor", timeToLive(true))
	a.wantDenied("alice", timeToLive(true), call{pb.Lease_LeaseLeases_FullMethodName, "/v3/lease/leases", &pb.LeaseLeasesRequest{}})
	a.wantAllowed("alice", timeToLive(false))
	a.wantAllowed("root", timeToLive(true))
}

// Leases, alarms, compactions and the list of members needed no authentication. The first fix then kept ordinary
// users from finding the members.
func TestCVE202633413_callsWithoutAuthentication(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		callsWithoutAuthentication(newAdvisoryFixture(t, "simple"))
	})
}

func callsWithoutAuthentication(a *advisoryFixture) {
	adminCalls := []call{
		{pb.KV_Compact_FullMethodName, "/v3/kv/compaction", &pb.CompactionRequest{Revision: 1}},
		{pb.Maintenance_Alarm_FullMethodName, "/v3/maintenance/alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}},
		{pb.Maintenance_Defragment_FullMethodName, "/v3/maintenance/defragment", &pb.DefragmentRequest{}},
		{pb.Maintenance_HashKV_FullMethodName, "/v3/maintenance/hashkv", &pb.HashKVRequest{}},
		{pb.Maintenance_MoveLeader_FullMethodName, "/v3/maintenance/transfer-leadership", &pb.MoveLeaderRequest{}},
		{pb.Cluster_MemberAdd_FullMethodName, "/v3/cluster/member/add", &pb.MemberAddRequest{PeerURLs: []string{"https://h:1"}}},
		{pb.Cluster_MemberRemove_FullMethodName, "/v3/cluster/member/remove", &pb.MemberRemoveRequest{ID: 1}},
		{pb.Auth_UserAdd_FullMethodName, "/v3/auth/user/add", &pb.AuthUserAddRequest{Name: "eve"}},
		{pb.Auth_AuthDisable_FullMethodName, "/v3/auth/disable", &pb.AuthDisableRequest{}},
	}
	userCalls := []call{
		{pb.Lease_LeaseGrant_FullMethodName, "/v3/lease/grant", &pb.LeaseGrantRequest{TTL: 100}},
		{pb.Maintenance_Alarm_FullMethodName, "/v3/maintenance/alarm", &pb.AlarmRequest{}},
		{pb.Maintenance_Status_FullMethodName, "/v3/maintenance/status", &pb.StatusRequest{}},
		{pb.Cluster_MemberList_FullMethodName, "/v3/cluster/member/list", &pb.MemberListRequest{}},
	}

	a.wantDenied("alice", adminCalls...)
	a.wantAllowed("poor", userCalls...)

	for _, c := range append(adminCalls, userCalls...) { // with a certificate of an unknown user
		err := a.conn("stranger").Invoke(testContext(a.t), c.method, c.req, newResponseFor(a.t, c.method))
		if text := status.Convert(err).Message(); !strings.Contains(text, "permission denied") && !strings.Contains(text, "user name not found") {
			a.t.Errorf("%s as an unknown user: %v", c.method, err)
		}
		if code, answer := post(a.t, a.cert("stranger"), a.url, c.path, "", protojson.Format(c.req)); code == http.StatusOK {
			a.t.Errorf("%s as an unknown user: %s", c.path, answer)
		}
	}
}

// A user who may read one key could watch all keys from that key on.
func TestCVE202673499_openEndedWatch(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		openEndedWatch(newAdvisoryFixture(t, "simple"))
	})
}

func openEndedWatch(a *advisoryFixture) {
	const nobody = "nobody"
	token := login(a.t, a.conn(nobody), "alice")
	for end, allowed := range map[string]bool{"": true, "\x00": false, "shared\x00": true, "shared\x00\x00": false, "t": false} {
		req := &pb.WatchCreateRequest{Key: []byte("shared"), RangeEnd: []byte(end)}
		for transport, resp := range map[string]string{
			"token": a.watch(nobody, token, req), "certificate": a.watch("alice", "", req),
			"token, JSON": a.watchJSON(nobody, token, req), "certificate, JSON": a.watchJSON("alice", "", req),
		} {
			if strings.Contains(resp, "permission denied") == allowed {
				a.t.Errorf("end %q, %s: %s", end, transport, resp)
			}
		}
	}
}

// watch creates a watch, and returns the first response as text.
func (a *advisoryFixture) watch(cert, token string, r *pb.WatchCreateRequest) string {
	a.t.Helper()
	ctx := testContext(a.t)
	if token != "" {
		ctx = withToken(ctx, token)
	}
	watch, err := pb.NewWatchClient(a.conn(cert)).Watch(ctx)
	if err == nil {
		err = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
	}
	if err != nil {
		a.t.Fatal(err)
	}
	resp, err := watch.Recv()
	if err != nil {
		a.t.Fatal(err)
	}
	return resp.String()
}

// watchJSON is like watch, but uses the JSON gateway.
func (a *advisoryFixture) watchJSON(cert, token string, r *pb.WatchCreateRequest) string {
	a.t.Helper()
	ctx, cancel := context.WithCancel(testContext(a.t)) // the stream stays open
	defer cancel()

	body := protojson.Format(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, a.url+"/v3/watch", strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", token)
	}

	client := testcluster.HTTPClient(a.t, a.cert(cert))
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		a.t.Fatal(err)
	}
	defer resp.Body.Close()

	line, err := bufio.NewReader(resp.Body).ReadString('\n')
	if err != nil {
		a.t.Fatal(err)
	}
	return line
}

// The JSON gateway used the server's own certificate, and so had the permissions of a user.
func TestCVE201816886_gatewayHasNoIdentity(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newAdvisoryFixture(t, "simple")
		for header, value := range map[string]string{"Grpc-Metadata-Conclave-Caller": "1", "Conclave-Caller": "1", "Grpc-Metadata-Grpcgateway-Accept": "x", "X": "x"} {
			req, err := http.NewRequestWithContext(testContext(t), http.MethodPost, a.url+"/v3/auth/user/list", strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Content-Type", "application/json")
			req.Header.Set(header, value)

			client := testcluster.HTTPClient(t, a.cert("poor"))
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			client.CloseIdleConnections()
			if resp.StatusCode != http.StatusForbidden {
				t.Errorf("%s: %s", header, resp.Status)
			}
		}
	})
}

// A page of another origin makes its visitor's browser write, with the visitor's certificate:
// root's.
func TestCVE20181098_pageOfAnotherOrigin(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newAdvisoryFixture(t, "simple")
		for _, headers := range []map[string]string{
			{"Origin": "https://evil.example", "Content-Type": "text/plain"},
			{"Origin": "https://evil.example", "Content-Type": "application/json"},
			{"Sec-Fetch-Site": "cross-site", "Content-Type": "application/x-www-form-urlencoded"},
			{"Origin": "null", "Content-Type": "application/json"},
		} {
			req, err := http.NewRequestWithContext(testContext(t), http.MethodPost, a.url+"/v3/kv/put", strings.NewReader(putA))
			if err != nil {
				t.Fatal(err)
			}
			for name, value := range headers {
				req.Header.Set(name, value)
			}

			client := testcluster.HTTPClient(t, a.cert("root"))
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			client.CloseIdleConnections()
			if resp.StatusCode != http.StatusForbidden {
				t.Errorf("%v: %s", headers, resp.Status)
			}
		}

		if r, err := secureClient(t, a.c, "root").Get(testContext(t), "a/1"); err != nil || len(r.Kvs) != 0 {
			t.Errorf("the page's write was not blocked: %v, %v", r, err)
		}
	})
}

// There was no minimum password length.
func TestCVE202015115_leastLengthOfPasswords(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.AuthMinPasswordLength = 8 }})
		cl := client(t, c.Members[0].ClientURL)
		for password, want := range map[string]bool{"": false, "1234567": false, "12345678": true} {
			_, err := cl.UserAdd(testContext(t), "u"+password, password)
			wrongError := err != nil && !strings.Contains(err.Error(), "--auth-min-password-length")
			if (err == nil) != want || wrongError {
				t.Errorf("%q: %v", password, err)
			}
		}
		if _, err := cl.UserChangePassword(testContext(t), "u12345678", "short"); err == nil {
			t.Error("a change to a password that is too short was accepted")
		}
	})
}
