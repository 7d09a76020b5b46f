package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// setUpUsers creates three users: root; alice, who may read and write a/ and read shared; and poor, who has no
// permissions. Each password is the user's name.
func setUpUsers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := testContext(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	for _, user := range []string{"root", "alice", "poor"} {
		_, err := c.UserAdd(ctx, user, user)
		check(err)
	}
	_, err := c.UserGrantRole(ctx, "root", "root")
	check(err)

	_, err = c.RoleAdd(ctx, "a")
	check(err)
	_, err = c.RoleGrantPermission(ctx, "a", "a/", "a0", clientv3.PermissionType(clientv3.PermReadWrite))
	check(err)
	_, err = c.RoleGrantPermission(ctx, "a", "shared", "", clientv3.PermissionType(clientv3.PermRead))
	check(err)
	_, err = c.UserGrantRole(ctx, "alice", "a")
	check(err)

	_, err = c.AuthEnable(ctx)
	check(err)
}

// setUpUsersOn calls setUpUsers, and waits until every member enforces authentication. A lagging member would
// ignore a token, and the request would then be rejected.
func setUpUsersOn(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	setUpUsers(t, client(t, c.Members[0].ClientURL))
	for _, m := range c.Members {
		if r, err := client(t, m.ClientURL).AuthStatus(testContext(t)); err != nil || !r.Enabled {
			t.Fatalf("%s: authentication is off: %v, %v", m.ClientURL, r, err)
		}
	}
}

// userClient returns an etcd client that is logged in as user.
func userClient(t *testing.T, user string, endpoints ...string) *clientv3.Client {
	t.Helper()
	return userClientWith(t, user, nil, endpoints...)
}

func userClientWith(t *testing.T, user string, options []grpc.DialOption, endpoints ...string) *clientv3.Client {
	t.Helper()
	cl, err := testcluster.NewClient(t, clientv3.Config{
		Endpoints: endpoints, Username: user, Password: user, DialTimeout: time.Minute, DialOptions: options,
	})
	if err != nil {
		t.Fatal(err)
	}
	return cl
}

func TestAuth_usersOnACluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		setUpUsersOn(t, c)
		ctx := testContext(t)

		for i, m := range c.Members {
			alice := userClient(t, "alice", m.ClientURL)
			if _, err := alice.Put(ctx, fmt.Sprintf("a/%d", i), "v", clientv3.WithPrevKV()); err != nil {
				t.Fatal(err)
			}
			if r, err := alice.Get(ctx, "a/", clientv3.WithPrefix()); err != nil || len(r.Kvs) != i+1 {
				t.Fatal(r, err)
			}

			for op, err := range map[string]error{
				"put":     errorOf(alice.Put(ctx, "b", "v")),
				"shared":  errorOf(alice.Put(ctx, "shared", "v")),
				"get":     errorOf(alice.Get(ctx, "", clientv3.WithPrefix())),
				"delete":  errorOf(alice.Delete(ctx, "a/", clientv3.WithFromKey())),
				"txn":     errorOf(alice.Txn(ctx).Then(clientv3.OpPut("a/x", ""), clientv3.OpGet("b")).Commit()),
				"users":   errorOf(alice.UserList(ctx)),
				"compact": errorOf(alice.Compact(ctx, 2)),
			} {
				if !errors.Is(err, rpctypes.ErrPermissionDenied) {
					t.Errorf("%s through %s: %v", op, m.Name, err)
				}
			}

			if _, err := client(t, m.ClientURL).Get(ctx, "a/1"); !errors.Is(err, rpctypes.ErrUserEmpty) {
				t.Errorf("nobody: %v", err)
			}
			_, err := testcluster.NewClient(t, clientv3.Config{Endpoints: []string{m.ClientURL}, Username: "alice", Password: "wrong", DialTimeout: time.Minute})
			if !errors.Is(err, rpctypes.ErrAuthFailed) {
				t.Errorf("a wrong password: %v", err)
			}
		}

		root := userClient(t, "root", c.Endpoints()...)
		if r, err := root.Get(ctx, "", clientv3.WithPrefix()); err != nil || len(r.Kvs) != 3 {
			t.Errorf("root sees %v, %v", r, err)
		}
		if r, err := root.AuthStatus(ctx); err != nil || !r.Enabled || r.AuthRevision != 9 {
			t.Errorf("%v, %v", r, err)
		}
		awaitEqualHistory(t, c)

		root = userClient(t, "root", c.Members[0].ClientURL) // another member could apply the change earlier
		if _, err := root.AuthDisable(ctx); err != nil {
			t.Error(err)
		}
		if _, err := client(t, c.Members[0].ClientURL).Get(ctx, "a/1"); err != nil {
			t.Errorf("after authentication was turned off: %v", err)
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

// dialGRPC returns a plain gRPC connection, without the retries and logins of etcd's client.
func dialGRPC(t *testing.T, url string, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	defaults := []grpc.DialOption{testcluster.DialOption(t), grpc.WithTransportCredentials(insecure.NewCredentials())}
	conn, err := grpc.NewClient(strings.TrimPrefix(url, "http://"), append(defaults, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// login returns a token.
func login(t *testing.T, conn *grpc.ClientConn, user string) string {
	t.Helper()
	r, err := pb.NewAuthClient(conn).Authenticate(testContext(t), &pb.AuthenticateRequest{Name: user, Password: user})
	if err != nil {
		t.Fatal(err)
	}
	return r.Token
}

func withToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}

// forEachMethod visits each method of every registered gRPC service.
func forEachMethod(visit func(method string, d protoreflect.MethodDescriptor)) {
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			methods := f.Services().Get(i).Methods()
			for j := range methods.Len() {
				visit(fmt.Sprintf("/%s/%s", f.Services().Get(i).FullName(), methods.Get(j).Name()), methods.Get(j))
			}
		}
		return true
	})
}

// callMethod calls a method with an empty request, or with a request for the key k.
func callMethod(ctx context.Context, conn *grpc.ClientConn, method string, d protoreflect.MethodDescriptor) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()

	req := dynamicpb.NewMessage(d.Input())
	if key := d.Input().Fields().ByName("key"); key != nil && key.Kind() == protoreflect.BytesKind {
		req.Set(key, protoreflect.ValueOfBytes([]byte("k")))
	}
	if !d.IsStreamingClient() && !d.IsStreamingServer() {
		return conn.Invoke(ctx, method, req, dynamicpb.NewMessage(d.Output()))
	}

	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}

	if method == pb.Watch_Watch_FullMethodName {
		create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}
		if err := stream.SendMsg(create); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		var resp pb.WatchResponse
		if err := stream.RecvMsg(&resp); err != nil || !resp.Canceled {
			return err
		}
		return errors.New(resp.CancelReason)
	}

	if err := stream.SendMsg(req); err != nil && !errors.Is(err, io.EOF) { // on io.EOF, RecvMsg returns the server's error
		return err
	}
	if !d.IsStreamingClient() {
		if err := stream.CloseSend(); err != nil {
			return err
		}
	}

	err = stream.RecvMsg(dynamicpb.NewMessage(d.Output()))
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// TestAuth_everyCallIsDecided calls every method of every service, anonymously and as a user without permissions.
func TestAuth_everyCallIsDecided(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		setUpUsers(t, client(t, c.Members[0].ClientURL))
		conn := dialGRPC(t, c.Members[0].ClientURL)
		poorToken := login(t, conn, "poor")

		publicMethods := []string{"/Check", "Health/List", "/AuthStatus", "/Authenticate"}
		anyUserMethods := []string{"Txn", "LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases", "MemberList", "Timeline/Lookup", "Alarm", "Maintenance/Status", "Upgrade/Status", "Overview/Show", "Raft", "Proclaim", "Resign"}
		called := 0
		forEachMethod(func(method string, d protoreflect.MethodDescriptor) {
			if strings.HasPrefix(method, "/grpc.health.v1.Health/Watch") {
				return
			}

			isPublic := slices.ContainsFunc(publicMethods, func(name string) bool { return strings.HasSuffix(method, name) })
			err := callMethod(testContext(t), conn, method, d)
			if status.Code(err) == codes.Unimplemented {
				return // the service is not enabled
			}
			called++
			denied := err != nil && strings.Contains(err.Error(), "user name is empty")
			if want := !isPublic; denied != want {
				t.Errorf("%s as an anonymous client: %v", method, err)
			}

			err = callMethod(withToken(testContext(t), poorToken), conn, method, d)
			denied = err != nil && strings.Contains(err.Error(), "permission denied")
			allowsAnyUser := slices.ContainsFunc(anyUserMethods, func(name string) bool { return strings.HasSuffix(method, name) })
			if want := !isPublic && !allowsAnyUser; denied != want {
				t.Errorf("%s as a user without permissions: %v", method, err)
			}
			if err := callMethod(withToken(testContext(t), "forged"), conn, method, d); !isPublic && (err == nil || !strings.Contains(err.Error(), "invalid auth token")) {
				t.Errorf("%s with an invalid token: %v", method, err)
			}
		})

		// Guard against a run that skips most methods and so checks nothing.
		if called < 42 {
			t.Errorf("only %d methods were called", called)
		}
	})
}

// post sends a request to the JSON gateway.
func post(t *testing.T, settings *tls.Config, url, path, token, body string) (code int, answer string) {
	t.Helper()
	req, err := http.NewRequestWithContext(testContext(t), http.MethodPost, url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if token != "" {
		req.Header.Set("Authorization", token)
	}

	resp, err := testcluster.HTTPClient(t, settings).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

const (
	getA      = `{"key":"YS8x"}`                // a/1
	getB      = `{"key":"Yg=="}`                // b
	putA      = `{"key":"YS8x","value":"dg=="}` // a/1
	rangePath = "/v3/kv/range"
)

func TestAuth_gateway(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL
		setUpUsers(t, client(t, url))

		code, answer := post(t, nil, url, "/v3/auth/authenticate", "", `{"name":"alice","password":"alice"}`)
		_, token, found := strings.Cut(answer, `"token":"`)
		token, _, _ = strings.Cut(token, `"`)
		if code != http.StatusOK || !found {
			t.Fatal(code, answer)
		}

		for _, c := range []struct {
			path, token, body string
			code              int
			want              string
		}{
			{"/v3/kv/put", token, putA, http.StatusOK, `"header"`},
			{"/v3/kv/put", "Bearer " + token, putA, http.StatusOK, `"header"`},
			{rangePath, token, getA, http.StatusOK, `"kvs"`},
			{rangePath, token, getB, http.StatusForbidden, "permission denied"},
			{rangePath, "", getA, http.StatusBadRequest, "user name is empty"},
			{rangePath, "x" + token, getA, http.StatusUnauthorized, "invalid auth token"},
			{"/v3/auth/user/list", token, "{}", http.StatusForbidden, "permission denied"},
			{"/v3/auth/status", "", "{}", http.StatusOK, `"enabled":true`},
			{"/v3/maintenance/snapshot", token, "{}", http.StatusForbidden, "permission denied"},
			{"/v3/lease/leases", "", "{}", http.StatusBadRequest, "user name is empty"},
		} {
			if code, answer := post(t, nil, url, c.path, c.token, c.body); code != c.code || !strings.Contains(answer, c.want) {
				t.Errorf("%s %s: %d %s", c.path, c.body, code, answer)
			}
		}

		resp, err := testcluster.HTTPClient(t, nil).Get(url + "/health")
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("/health: %v, %v", resp, err)
		}
		_ = resp.Body.Close()
	})
}

// A name with colons is one name, also for JSON clients.
func TestAuth_gatewayNamesWithColons(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL

		for _, call := range [][2]string{
			{"/v3/auth/role/add", `{"name":"kube:r"}`},
			{"/v3/auth/role/grant", `{"name":"kube:r","perm":{"permType":"READWRITE","key":"YS8x"}}`},
			{"/v3/auth/user/add", `{"name":"system:masters","password":"pass:word"}`},
			{"/v3/auth/user/grant", `{"user":"system:masters","role":"kube:r"}`},
			{"/v3/auth/user/get", `{"name":"system:masters"}`},
		} {
			if code, answer := post(t, nil, url, call[0], "", call[1]); code != http.StatusOK {
				t.Errorf("%s: %d %s", call[0], code, answer)
			}
		}

		setUpUsers(t, client(t, url))
		_, answer := post(t, nil, url, "/v3/auth/authenticate", "", `{"name":"system:masters","password":"pass:word"}`)
		_, token, _ := strings.Cut(answer, `"token":"`)
		token, _, _ = strings.Cut(token, `"`)

		if code, answer := post(t, nil, url, "/v3/kv/put", token, putA); code != http.StatusOK {
			t.Errorf("a put: %d %s", code, answer)
		}
		if code, answer := post(t, nil, url, rangePath, token, getB); code != http.StatusForbidden {
			t.Errorf("a key without permission: %d %s", code, answer)
		}
	})
}

// A certificate's common name identifies the user, over gRPC and JSON. A token takes precedence over it.
func TestAuth_certificateNames(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		url := c.Members[0].ClientURL
		setUpUsers(t, secureClient(t, c, "whoever"))
		ctx := testContext(t)

		alice := secureClient(t, c, "alice")
		if _, err := alice.Put(ctx, "a/1", "v"); err != nil {
			t.Fatal(err)
		}
		if _, err := alice.Put(ctx, "b", "v"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Error(err)
		}
		if _, err := secureClient(t, c, "stranger").Get(ctx, "a/1"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("a certificate of an unknown user: %v", err)
		}

		root := secureClient(t, c, "root")
		if _, err := root.UserList(ctx); err != nil {
			t.Error(err)
		}

		for user, want := range map[string]int{"alice": http.StatusOK, "poor": http.StatusForbidden, "stranger": http.StatusForbidden} {
			if code, answer := post(t, c.ClientTLS(user), url, rangePath, "", getA); code != want {
				t.Errorf("JSON request as %s: %d %s", user, code, answer)
			}
		}

		_, answer := post(t, c.ClientTLS("root"), url, "/v3/auth/authenticate", "", `{"name":"poor","password":"poor"}`)
		_, token, _ := strings.Cut(answer, `"token":"`)
		token, _, _ = strings.Cut(token, `"`)
		if code, answer := post(t, c.ClientTLS("root"), url, rangePath, token, getA); code != http.StatusForbidden {
			t.Errorf("root's certificate with a token of poor: %d %s", code, answer)
		}

		// A client with a certificate does not have to authenticate again when its permissions change.
		if _, err := root.UserGrantRole(ctx, "poor", "a"); err != nil {
			t.Fatal(err)
		}
		if _, err := secureClient(t, c, "poor").Put(ctx, "a/2", "v"); err != nil {
			t.Error(err)
		}
	})
}

// With --client-cert-user uri the certificate's URI is the user, over gRPC and JSON
// alike, and not its common name.
func TestAuth_certificateURIs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) { cfg.ClientCertUser = "uri" }})
		oldCert := c.ClientTLS("poor").Certificates[0]
		certificate, err := x509.ParseCertificate(oldCert.Certificate[0])
		if err != nil || len(certificate.URIs) != 1 || certificate.Subject.CommonName != "poor" {
			t.Fatalf("%v, %v", certificate, err)
		}

		admin := secureClient(t, c, "admin")
		user := certificate.URIs[0].String()
		if _, err := admin.UserAddWithOptions(testContext(t), user, "", &clientv3.UserAddOptions{NoPassword: true}); err != nil {
			t.Fatal(err)
		}
		setUpUsers(t, admin)
		if code, answer := post(t, c.ClientTLS("poor"), c.Members[0].ClientURL, rangePath, "", getA); code != http.StatusForbidden {
			t.Errorf("a user without a role: %d %s", code, answer)
		}

		root := pb.NewAuthClient(secureClient(t, c, "nobody").ActiveConnection())
		token, err := root.Authenticate(testContext(t), &pb.AuthenticateRequest{Name: "root", Password: "root"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := root.UserGrantRole(withToken(testContext(t), token.Token), &pb.AuthUserGrantRoleRequest{User: user, Role: "a"}); err != nil {
			t.Fatal(err)
		}

		if _, err := secureClient(t, c, "poor").Put(testContext(t), "a/1", "v"); err != nil {
			t.Errorf("the user that the URI names: %v", err)
		}
		if code, answer := post(t, c.ClientTLS("poor"), c.Members[0].ClientURL, rangePath, "", getA); code != http.StatusOK {
			t.Errorf("JSON: %d %s", code, answer)
		}
		if _, err := secureClient(t, c, "alice").Put(testContext(t), "a/1", "v"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("a common name: %v", err)
		}

		// The certificates of a deleted user do not log in as the next user with that name.
		ctx := withToken(testContext(t), token.Token)
		_, deleteErr := root.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: user})
		_, addErr := root.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: "new"})
		if _, err := root.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: "a"}); err != nil || deleteErr != nil || addErr != nil {
			t.Fatal(deleteErr, addErr, err)
		}
		if code, answer := post(t, &tls.Config{Certificates: []tls.Certificate{oldCert}, RootCAs: c.ClientTLS("nobody").RootCAs}, c.Members[0].ClientURL, rangePath, "", getA); code == http.StatusOK {
			t.Errorf("the certificate of the deleted user: %s", answer)
		}
	})
}
