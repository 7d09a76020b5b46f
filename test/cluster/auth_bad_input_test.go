package cluster_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Some requests that etcd accepts, or that crash it, are refused here: names that do not fit the state file, and
// passwords longer than bcrypt reads. (TestAuth_badInputAsEtcd compares what both refuse.)
func TestAuth_badInput(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL
		conn := dialGRPC(t, url)
		users := pb.NewAuthClient(conn)

		hugeName := strings.Repeat("n", 32769)
		longPassword := strings.Repeat("p", 73) // one byte more than bcrypt reads
		add := func(name, password string) error {
			return errorOf(users.UserAdd(testContext(t), &pb.AuthUserAddRequest{Name: name, Password: password}))
		}
		if err := add("alice", longPassword[:72]); err != nil {
			t.Fatal(err)
		}

		for scenario, c := range map[string]struct {
			err  error
			want string
		}{
			"huge user":        {add(hugeName, "p"), "name is longer"},
			"huge role":        {errorOf(users.RoleAdd(testContext(t), &pb.AuthRoleAddRequest{Name: hugeName})), "name is longer"},
			"long password":    {add("bob", longPassword), "longer than 72 bytes"},
			"to be changed so": {errorOf(users.UserChangePassword(testContext(t), &pb.AuthUserChangePasswordRequest{Name: "alice", Password: longPassword})), "longer than 72 bytes"},
		} {
			if status.Code(c.err) != codes.InvalidArgument || !strings.Contains(c.err.Error(), c.want) {
				t.Errorf("%s: %v", scenario, c.err)
			}
		}

		if code, body := post(t, nil, url, "/v3/auth/user/add", "", "{\"name\":\"\xff\xfe\",\"password\":\"p\"}"); code != http.StatusBadRequest {
			t.Errorf("a name that is not valid UTF-8, in JSON: %d %s", code, body)
		}

		setUpRoot(t, conn)
		for password, want := range map[string]codes.Code{longPassword[:72]: codes.OK, longPassword: codes.OK, longPassword[:71]: codes.InvalidArgument} {
			_, err := users.Authenticate(testContext(t), &pb.AuthenticateRequest{Name: "alice", Password: password})
			if status.Code(err) != want {
				t.Errorf("a password of %d bytes: %v", len(password), err)
			}
		}
		for _, name := range []string{hugeName, "\x00", ""} {
			if _, err := users.Authenticate(testContext(t), &pb.AuthenticateRequest{Name: name, Password: "p"}); status.Code(err) != codes.InvalidArgument {
				t.Errorf("a login as %.5q: %v", name, err)
			}
		}

		if r, err := users.UserList(withToken(testContext(t), login(t, conn, "root")), &pb.AuthUserListRequest{}); err != nil || len(r.Users) != 2 {
			t.Errorf("%v, %v", r, err)
		}
	})
}

// setUpRoot creates the root user and enables authentication.
func setUpRoot(t *testing.T, conn *grpc.ClientConn) {
	t.Helper()
	ctx := testContext(t)
	users := pb.NewAuthClient(conn)
	for _, err := range []error{
		errorOf(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "root"})),
		errorOf(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})),
		errorOf(users.AuthEnable(ctx, &pb.AuthEnableRequest{})),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// readWithToken reads a key with a token, over gRPC and JSON; both must agree.
func readWithToken(t *testing.T, url, token string) codes.Code {
	t.Helper()
	_, err := pb.NewKVClient(dialGRPC(t, url)).Range(withToken(testContext(t), token), &pb.RangeRequest{Key: []byte("a/1")})
	code, answer := post(t, nil, url, rangePath, token, getA)
	messagesDiffer := err != nil && !strings.Contains(answer, status.Convert(err).Message())
	if (err == nil) != (code == http.StatusOK) || messagesDiffer {
		t.Errorf("gRPC says %v, JSON %d %s", err, code, answer)
	}
	return status.Code(err)
}

// deleteUser removes a user, authenticated as root.
func deleteUser(t *testing.T, url, user string) {
	t.Helper()
	conn := dialGRPC(t, url)
	if _, err := pb.NewAuthClient(conn).UserDelete(withToken(testContext(t), login(t, conn, "root")), &pb.AuthUserDeleteRequest{Name: user}); err != nil {
		t.Fatal(err)
	}
}

// Forged signed tokens, and those of other clusters, are refused. A valid one works as long as
// its user exists.
func TestAuth_badSignedTokens(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		key := []byte("a secret of some length")
		file := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(file, key, 0o600); err != nil {
			t.Fatal(err)
		}

		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			cfg.AuthToken = "jwt,sign-method=HS256,audience=kv,priv-key=" + file
		}})
		url := c.Members[0].ClientURL
		setUpUsers(t, client(t, url))

		now := time.Now()
		sign := func(method jwt.SigningMethod, signingKey any, user, audience string, expiry time.Time) string {
			text, err := jwt.NewWithClaims(method, jwt.MapClaims{"username": user, "revision": uint64(1 << 40), "exp": expiry.Unix(), "aud": audience}).SignedString(signingKey)
			if err != nil {
				t.Fatal(err)
			}
			return text
		}

		later := now.Add(time.Hour)
		none := jwt.UnsafeAllowNoneSignatureType
		for scenario, token := range map[string]string{
			"alg none":         sign(jwt.SigningMethodNone, none, "root", "kv", later),
			"another key":      sign(jwt.SigningMethodHS256, []byte("guessed"), "root", "kv", later),
			"another method":   sign(jwt.SigningMethodHS512, key, "root", "kv", later),
			"another audience": sign(jwt.SigningMethodHS256, key, "root", "mail", later),
			"expired":          sign(jwt.SigningMethodHS256, key, "root", "kv", now.Add(-time.Second)),
			"not a token":      "forged", "long": strings.Repeat("x.", 2000),
		} {
			if code := readWithToken(t, url, token); code != codes.Unauthenticated {
				t.Errorf("%s: %v", scenario, code)
			}
		}
		if code := readWithToken(t, url, sign(jwt.SigningMethodHS256, key, "nobody", "kv", later)); code != codes.PermissionDenied {
			t.Errorf("token of an unknown user: %v", code)
		}

		validToken := login(t, dialGRPC(t, url), "alice")
		for range 2 { // the second verification uses the cache
			if code := readWithToken(t, url, validToken); code != codes.OK {
				t.Errorf("alice's: %v", code)
			}
		}

		// A restored cluster has the same key and users, and its auth revision may be lower.
		otherCluster := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.AuthToken = c.Members[0].Config().AuthToken }})
		setUpUsers(t, client(t, otherCluster.Members[0].ClientURL))
		if code := readWithToken(t, otherCluster.Members[0].ClientURL, validToken); code != codes.Unauthenticated {
			t.Errorf("in another cluster: %v", code)
		}

		deleteUser(t, url, "alice")
		if code := readWithToken(t, url, validToken); code != codes.PermissionDenied {
			t.Errorf("token of a deleted user: %v", code)
		}
	})
}

// Deleting a user invalidates its token, even if a new user gets the same name.
func TestAuth_tokenOfADeletedUser(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL
		setUpUsers(t, client(t, url))

		token := login(t, dialGRPC(t, url), "alice")
		if code := readWithToken(t, url, token); code != codes.OK {
			t.Fatal(code)
		}

		deleteUser(t, url, "alice")
		if code := readWithToken(t, url, token); code != codes.Unauthenticated {
			t.Errorf("%v", code)
		}

		conn := dialGRPC(t, url)
		root := withToken(testContext(t), login(t, conn, "root"))
		_, err := pb.NewAuthClient(conn).UserAdd(root, &pb.AuthUserAddRequest{Name: "alice", Password: "alice"})
		if err == nil {
			_, err = pb.NewAuthClient(conn).UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "alice", Role: "a"})
		}
		if err != nil {
			t.Fatal(err)
		}

		if code := readWithToken(t, url, token); code != codes.Unauthenticated {
			t.Errorf("old token after alice was recreated: %v", code)
		}
		if code := readWithToken(t, url, login(t, conn, "alice")); code != codes.OK {
			t.Errorf("token of the recreated alice: %v", code)
		}
	})
}
