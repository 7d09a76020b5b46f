package cluster_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// dialFrom returns a connection with the given local source address.
func dialFrom(t *testing.T, address, url string) *grpc.ClientConn {
	t.Helper()
	dial := testcluster.DialerFrom(t, netip.MustParseAddr(address))
	return dialGRPC(t, url, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }))
}

// guessUntilThrottled tries wrong passwords until logins are throttled, and then tries the correct one.
func guessUntilThrottled(t *testing.T, conn *grpc.ClientConn, url, user string) {
	// tryWrongPassword returns nil for an ordinary rejection. The second guess uses the JSON gateway.
	tryWrongPassword := func(i int) error {
		if i == 1 {
			code, body := post(t, nil, url, "/v3/auth/authenticate", "", fmt.Sprintf(`{"name":%q,"password":"wrong"}`, user))
			if code == http.StatusBadRequest {
				return nil
			}
			return fmt.Errorf("%d %s", code, body)
		}

		limit := time.Minute
		if i >= 8 { // the ninth guess is delayed by 3.2 s, and a delay beyond the deadline is refused
			limit = 2 * time.Second
		}
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		_, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: fmt.Sprint("wrong", i)})
		if status.Code(err) == codes.InvalidArgument {
			return nil
		}
		return err
	}

	begun := time.Now()
	n := 0
	var err error
	var lastGuess time.Time
	for ; err == nil && n < 50; n++ {
		lastGuess = time.Now()
		err = tryWrongPassword(n)
	}
	if took := time.Since(begun); n < 5 || n > 10 || took < 300*time.Millisecond || status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "too many failed logins") {
		t.Errorf("%s: %d guesses in %v, then %v", user, n, took, err)
	}

	_, err = testcluster.NewClient(t, clientv3.Config{Endpoints: []string{url}, Username: user, Password: user, DialTimeout: 500 * time.Millisecond})
	if err == nil && time.Since(lastGuess) < time.Second { // otherwise the delay may have passed
		t.Errorf("%s logged in before the delay had passed", user)
	}
}

// A client that guesses root's password is delayed, over gRPC and JSON, whether or not the user
// exists. Root is not delayed from other addresses, nor are other users from the same address.
func TestAuth_failedLoginsAreDelayed(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL
		setUpUsers(t, client(t, url))

		guesser := dialFrom(t, "127.0.0.1", url)
		var work sync.WaitGroup
		for _, user := range []string{"root", "nobody"} {
			work.Go(func() { guessUntilThrottled(t, guesser, url, user) })
		}
		work.Wait()

		for conn, user := range map[*grpc.ClientConn]string{dialFrom(t, "127.0.0.2", url): "root", guesser: "alice"} {
			if login(t, conn, user) == "" {
				t.Error(user)
			}
		}

		resp, err := testcluster.HTTPClient(t, nil).Get(url + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		for _, name := range []string{"conclave_auth_login_failures_total", "conclave_auth_logins_delayed_total", "conclave_auth_logins_refused_total"} {
			if err != nil || !strings.Contains(string(text), "\n"+name+" ") || strings.Contains(string(text), "\n"+name+" 0\n") {
				t.Errorf("%s is not counted: %v", name, err)
			}
		}
	})
}

// One replica retries an old password every second, from the same address as those with the new one.
func TestAuth_oldPasswordLocksNobodyOut(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		url := testcluster.Start(t, 1, testcluster.Options{}).Members[0].ClientURL
		setUpUsers(t, client(t, url))
		service := pb.NewAuthClient(dialGRPC(t, url))
		wantLogin := func(user, password string, want codes.Code) {
			t.Helper()
			_, err := service.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: user, Password: password})
			if status.Code(err) != want {
				t.Fatalf("%s with %q: %v, want %v", user, password, err, want)
			}
		}

		for range 30 {
			wantLogin("alice", "other", codes.InvalidArgument)
			wantLogin("newcomer", "other", codes.InvalidArgument)
			time.Sleep(time.Second)
		}
		wantLogin("alice", "alice", codes.OK)

		// The replicas may also have been early.
		root, err := testcluster.NewClient(t, clientv3.Config{Endpoints: []string{url}, Username: "root", Password: "root"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := root.UserChangePassword(t.Context(), "alice", "other"); err != nil {
			t.Fatal(err)
		}
		if _, err := root.UserAdd(t.Context(), "newcomer", "other"); err != nil {
			t.Fatal(err)
		}
		wantLogin("alice", "other", codes.OK)
		wantLogin("newcomer", "other", codes.OK)
	})
}

// Each rejection is audited, so a client that retries without a pause must be slowed, whatever the reason.
func TestAuth_rejectedLoginsTakeTime(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		url := testcluster.Start(t, 1, testcluster.Options{}).Members[0].ClientURL
		root := client(t, url)
		_, err := root.UserAddWithOptions(t.Context(), "robot", "", &clientv3.UserAddOptions{NoPassword: true})
		testkit.Must(t, err)
		setUpUsers(t, root)
		service := pb.NewAuthClient(dialGRPC(t, url))

		// root's password differs each time, so its logins are soon refused without a check.
		for i := range 15 {
			for user, password := range map[string]string{"alice": "old", "robot": "any", "root": fmt.Sprint("guess", i)} {
				began := time.Now()
				_, err := service.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: user, Password: password})
				if took := time.Since(began); err == nil || took < 250*time.Millisecond {
					t.Fatalf("login %d of %s took %v: %v", i, user, took, err)
				}
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err = service.Authenticate(ctx, &pb.AuthenticateRequest{Name: "alice", Password: "old"})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("with a short deadline: %v, want the rejection", err)
		}
	})
}
