package member

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const loginRulesFile = `version: 1
authentication: on
users:
- {name: root, certificate: true, roles: [root]}
- {name: app, certificate: true}
login-rules:
- {name: app, user: app, issuer: "https://issuer.example", audience: conclave, claims: {sub: web}}
`

// startWithLoginRule starts a member, and applies loginRulesFile.
func startWithLoginRule(t *testing.T) (*fixture, error) {
	m := startCluster(t, 1)[0]
	want, err := wanted.Parse([]byte(loginRulesFile))
	if err != nil {
		t.Fatal(err)
	}
	_, err = m.Apply(testContext(t), want, false, false)
	return m, err
}

// The request of a login gains nothing if, after its arrival, its rule is suspended or authentication is disabled.
func TestAuthorize_userRequired(t *testing.T) {
	parallelUnlessShort(t)
	m, err := startWithLoginRule(t)
	if err != nil || m.View().Ledger.LoginRule("app") == nil {
		t.Fatalf("the rule was not set: %v", err)
	}

	root := auth.NewContext(testContext(t), m.AuthView().User(auth.Root).Holder())
	key := []byte("k")
	identified := true
	login := auth.WithUserRequired(root, func() bool { return identified })

	check := func(ctx context.Context, when string, want error) {
		t.Helper()
		errs := map[string]error{
			"arrival": m.Authorize(ctx, pb.Cluster_MemberAdd_FullMethodName, nil),
			"confirm": m.Confirm(ctx, conclavepb.PKI_List_FullMethodName, nil),
		}
		_, errs["put"] = m.Put(ctx, &pb.PutRequest{Key: key})
		_, errs["range"] = m.Range(ctx, &pb.RangeRequest{Key: key})
		_, errs["serializable range"] = m.Range(ctx, &pb.RangeRequest{Key: key, Serializable: true})
		_, errs["read-only txn"] = m.Txn(ctx, &pb.TxnRequest{})
		_, errs["lease grant"] = m.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 100})
		_, errs["lease renewal"] = m.LeaseRenew(ctx, 1)
		_, errs["lease TTL"] = m.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1})
		_, errs["lease list"] = m.LeaseLeases(ctx)
		_, errs["user list"] = m.UserList(ctx, &pb.AuthUserListRequest{})
		_, errs["role add"] = m.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: when})

		for call, err := range errs {
			if !errors.Is(err, want) {
				t.Errorf("%s, %s: %v, want %v", when, call, err, want)
			}
		}
	}

	check(login, "valid", nil)
	identified = false
	check(login, "suspended", auth.ErrUserEmpty)

	identified = true
	if _, err := m.AuthDisable(root, &pb.AuthDisableRequest{}); err != nil {
		t.Fatal(err)
	}
	check(login, "disabled", auth.ErrUserEmpty)
	check(root, "another caller", nil)
}
