//go:build interop

package cluster_test

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestStatus_warnsOfThrottledLogins(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 1, false)
	g.Launch("--bcrypt-cost=4")
	g.AwaitReady()
	m := g.Members[0]
	m.Retry("Authentication:  disabled", conclave, "status")
	for _, user := range []string{"root", "billing", "reader"} {
		m.Run(conclave, "user", "add", user+":secret")
	}
	m.Run(conclave, "auth", "enable")

	conn, err := grpc.NewClient(strings.TrimPrefix(m.ClientURL(), "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	testkit.Must(t, err)
	defer conn.Close()
	for _, user := range []string{"mistyped-password", "billing"} {
		testkit.Until(t, "a login is refused", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond) // a longer delay is a refusal
			defer cancel()
			_, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: rand.Text()})
			return err != nil && strings.Contains(err.Error(), "too many failed logins")
		})
	}

	if out := m.Retry(`user "billing" at`, conclave, "--user=root:secret", "status"); strings.Contains(out, "mistyped") {
		t.Errorf("the status has a name that is not a user's:\n%s", out)
	}
	if out := m.Retry("throttled logins", conclave, "--user=reader:secret", "status"); strings.Contains(out, "billing") {
		t.Errorf("an ordinary user sees who is throttled:\n%s", out)
	}
}
