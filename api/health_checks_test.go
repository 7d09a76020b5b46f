package api

import (
	"context"
	"crypto/x509"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
)

// enforcingBackend is a backend that applies the rules of package auth.
type enforcingBackend struct {
	*switchableBackend
	noQuorum error
}

func (e enforcingBackend) Authorize(ctx context.Context, method string, req any) error {
	return auth.Authorize(e.view, auth.FromContext(ctx), method, req, nil)
}

func (e enforcingBackend) Confirm(ctx context.Context, method string, req any) error {
	if e.noQuorum != nil {
		return e.noQuorum
	}
	return e.Authorize(ctx, method, req)
}

// call runs all authorization checks on a request from a certificate with the given name.
func (e enforcingBackend) call(ctx context.Context, name string, external bool, method string, req any) error {
	authn := authenticator{
		backend:             e,
		certificateUser:     func(*x509.Certificate) string { return name },
		externalCertificate: func(*x509.Certificate) bool { return external },
	}
	ctx, err := authn.authorizeUnary(ctx, methods.Lookup(method), req)
	if err == nil && auth.OnState(method) {
		return e.Authorize(ctx, method, req)
	}
	return err
}

func TestHealthChecks_certificateOfNoUser(t *testing.T) {
	backend := enforcingBackend{switchableBackend: newSwitchableBackend(t)}
	certified := withCertificate(t, false)

	for _, c := range []struct {
		method  string
		req     any
		allowed bool
	}{
		{pb.Maintenance_Status_FullMethodName, &pb.StatusRequest{}, true},
		{pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}, true},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{}, true},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}, false},
		{pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{}, false},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("health")}, false},
	} {
		for _, name := range []string{"server", ""} {
			if err := backend.call(certified, name, true, c.method, c.req); (err == nil) != c.allowed {
				t.Errorf("%s %v as %q: %v", c.method, c.req, name, err)
			}
			if backend.call(certified, name, false, c.method, c.req) == nil {
				t.Errorf("%s is allowed for %q of the built-in CA", c.method, name)
			}
		}

		if backend.call(t.Context(), "", true, c.method, c.req) == nil {
			t.Errorf("%s is allowed without a certificate", c.method)
		}
	}
}

func TestHealthChecks_readWithoutName(t *testing.T) {
	for _, c := range []struct {
		key            string
		noQuorum, want error
	}{
		{"health", nil, auth.ErrPermissionDenied},
		{"health", context.DeadlineExceeded, context.DeadlineExceeded},
		{"other", nil, auth.ErrUserEmpty},
	} {
		backend := enforcingBackend{newSwitchableBackend(t), c.noQuorum}
		err := backend.call(withCertificate(t, false), "", true, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte(c.key)})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.key, err, c.want)
		}
	}
}
