package api

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// fixedAuthBackend is a backend with a fixed set of users.
type fixedAuthBackend struct {
	*fakeBackend
	view *auth.View
}

func (g fixedAuthBackend) AuthView() *auth.View { return g.view }

// The issuer is passed the caller's name, and the caller's quotas if its privilege to issue
// certificates is limited.
func TestCallerOf_quotas(t *testing.T) {
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, nil)
	must(t, err)
	defer db.Close() //nolint:errcheck // only read
	var users *auth.Store
	must(t, db.View(func(tx *bbolt.Tx) (err error) {
		users, err = auth.Open(tx)
		return err
	}))

	for _, name := range []string{auth.Root, "ci"} {
		must(t, users.RoleAdd(&pb.AuthRoleAddRequest{Name: name}))
		must(t, users.UserAdd(&pb.AuthUserAddRequest{Name: name}))
		must(t, users.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	must(t, users.RoleGrantRight(&conclavepb.GrantRightRequest{Role: "ci", Right: "issue server *.example.com max 5"}))
	must(t, users.Enable(nil))
	view, _ := users.Freeze()

	service := &certificates{backend: fixedAuthBackend{newFakeBackend(), view}}
	callerLimits := func(user, host string) (quotas []*conclavepb.Quota, reserved []string, err error) {
		caller, err := service.callerOf(auth.NewContext(t.Context(), &auth.Identity{User: user}), &conclavepb.IssueRequest{Profile: "server", Cn: host, Hosts: []string{host}})
		if err == nil && caller.Name != user {
			t.Errorf("the caller is %q, but the issuer was passed %q", user, caller.Name)
		}
		if caller.Limited != (user != auth.Root) {
			t.Errorf("%q is limited: %t", user, caller.Limited)
		}
		return caller.Within, caller.Reserved, err
	}

	if within, _, err := callerLimits(auth.Root, "any"); err != nil || within != nil {
		t.Errorf("root has the quotas %v, %v", within, err)
	}

	within, reserved, err := callerLimits("ci", "web.example.com")
	if err != nil || len(within) != 1 || within[0].GetMax() != 5 {
		t.Errorf("quotas %v, %v", within, err)
	}
	if !slices.Contains(reserved, "127.0.0.1") {
		t.Errorf("the members' hosts are not reserved: %v", reserved)
	}

	if _, _, err := callerLimits("ci", "web.example.org"); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("a host outside the privilege: %v", err)
	}
}

// Clients see these codes and messages.
func TestIssuerError_status(t *testing.T) {
	const refused, unavailable = "certificate request refused: ", "certificates are not available here: "
	for _, c := range []struct {
		err    error
		code   codes.Code
		prefix string
	}{
		{certificate.ErrRequest, codes.InvalidArgument, refused},
		{pki.ErrPeerProfile, codes.InvalidArgument, refused},
		{ledger.ErrRejected, codes.InvalidArgument, refused},
		{pki.ErrNoIssuer, codes.Unavailable, unavailable},
		{errCertificateRequest, codes.InvalidArgument, ""},
		{errCertificateUnavailable, codes.Unavailable, ""},
	} {
		if got := status.Convert(issuerError(c.err)); got.Code() != c.code || got.Message() != c.prefix+c.err.Error() {
			t.Errorf("%v: got %v", c.err, got)
		}
	}
}
