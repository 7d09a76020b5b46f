package member

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestEmptyPasswordScan_isBoundedAndContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxScannedCost = 14
		hash := func(cost, salt int) string { return fmt.Sprintf("$2a$%02d$%053d", cost, salt) }
		empty := map[string]bool{hash(10, 2): true, hash(maxScannedCost, 4): true}
		accounts := []account{
			{name: "a", hash: hash(10, 1)},
			{name: "b", hash: hash(10, 2)},
			{name: "c", hash: hash(maxScannedCost+1, 3)},
			{name: "admin", hash: hash(maxScannedCost, 4), roles: []string{auth.Root}},
		}
		check := func(_ context.Context, hash []byte, _ string) (bool, error) {
			time.Sleep(2 * time.Second)
			return empty[string(hash)], nil
		}

		var scan emptyPasswordScan
		expectRun := func(want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()

			start := time.Now()
			r := scan.run(ctx, check, accounts)
			got := fmt.Sprintf("empty %v, costly %v, remaining %v in %s", r.GetEmpty(), r.GetCostly(), r.GetRemaining(), time.Since(start))
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}

		expectRun("empty [admin], costly [c], remaining [b] in 4s")
		expectRun("empty [admin b], costly [c], remaining [] in 2s")

		accounts[1].hash = hash(10, 5)
		expectRun("empty [admin], costly [c], remaining [] in 2s")
		if len(scan.isEmpty) != 3 {
			t.Errorf("%d results are remembered, want 3", len(scan.isEmpty))
		}

		accounts[1].hash = hash(10, 6)
		check = func(context.Context, []byte, string) (bool, error) { return false, token.ErrBusy }
		expectRun("empty [admin], costly [c], remaining [b] in 0s")
	})
}

func TestEmptyPasswords_onlyForRootAndWithoutLogins(t *testing.T) {
	parallelUnlessShort(t)
	m := startCluster(t, 1)[0]
	m.passwords = token.NewPasswords(token.MinCost)
	ctx := testContext(t)
	for name, password := range map[string]string{auth.Root: "secret", "app": "secret", "open": "", "zeros": "\x00\x00"} {
		_, err := m.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: password})
		testkit.Must(t, err)
	}
	as := func(user string) context.Context { return auth.NewContext(ctx, m.AuthView().User(user).Identity()) }

	if _, err := m.EmptyPasswords(ctx); !errors.Is(err, auth.ErrNotEnabled) {
		t.Errorf("without authentication: %v", err)
	}

	_, grantErr := m.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root})
	_, enableErr := m.AuthEnable(ctx, &pb.AuthEnableRequest{})
	testkit.Must(t, errors.Join(grantErr, enableErr))
	if _, err := m.EmptyPasswords(as("app")); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("as an ordinary user: %v", err)
	}

	resp, err := m.EmptyPasswords(as(auth.Root))
	if err != nil || fmt.Sprint(resp.GetEmpty()) != "[open zeros]" {
		t.Errorf("as root: %v, %v", resp, err)
	}
	if failed, _, _ := m.throttle.Counts(); failed != 0 {
		t.Errorf("%d logins failed", failed)
	}
}
