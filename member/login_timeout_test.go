package member

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
)

func TestAuthenticate_timeoutsAreNotFailures(t *testing.T) {
	parallelUnlessShort(t)
	m := startClusterWith(t, 1, func(*Config) {})[0]
	m.passwords = token.NewPasswords(token.MinCost)
	m.logins = token.NewLogins(m.passwords)

	_, addErr := m.UserAdd(testContext(t), &pb.AuthUserAddRequest{Name: auth.Root, Password: "right"})
	_, grantErr := m.UserGrantRole(testContext(t), &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root})
	_, enableErr := m.AuthEnable(testContext(t), &pb.AuthEnableRequest{})
	if err := errors.Join(addErr, grantErr, enableErr); err != nil {
		t.Fatal(err)
	}

	login := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		_, err := m.Authenticate(ctx, &pb.AuthenticateRequest{Name: auth.Root, Password: "right"})
		return err
	}

	// Other logins with this password wait for this one, as they do while it waits for bcrypt.
	slowLogin, err := m.logins.Enter(testContext(t), auth.Root, m.AuthView().User(auth.Root).PasswordHash(), "right")
	if err != nil {
		t.Fatal(err)
	}
	for range 6 {
		if err := login(30 * time.Millisecond); err == nil || errors.Is(err, ErrLoginsSlowed) {
			t.Errorf("got %v, want a timeout", err)
		}
	}

	slowLogin.Leave()
	if err := login(time.Minute); err != nil {
		t.Error(err)
	}
	if failed, waited, _ := m.throttle.Counts(); failed+waited != 0 {
		t.Errorf("%d logins failed, and %d were delayed", failed, waited)
	}
}
