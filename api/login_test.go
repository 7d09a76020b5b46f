package api

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// withCertificate returns the context of a call with root's certificate, from a login or not.
func withCertificate(t *testing.T, login bool) context.Context {
	cert := &x509.Certificate{URIs: []*url.URL{certificate.Name{TrustDomain: "td", User: auth.Root, Login: login}.URI()}}
	state := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert}}}
	return peer.NewContext(t.Context(), &peer.Peer{AuthInfo: credentials.TLSInfo{State: state}})
}

func alwaysRoot(*x509.Certificate) string { return auth.Root }

// unimplementedIssuer fails every request that reaches it with the code Unimplemented.
type unimplementedIssuer struct{ fakeIssuer }

func (i unimplementedIssuer) Issue(ctx context.Context, _ ledger.Caller, r *conclavepb.IssueRequest) (*conclavepb.IssueResponse, error) {
	return i.UnimplementedPKIServer.Issue(ctx, r)
}

// A certificate from an OIDC login cannot obtain another credential, even if the caller is root.
func TestLoginCertificate_issuesNothing(t *testing.T) {
	service := &certificates{issuer: unimplementedIssuer{}, backend: newFakeBackend()}
	for login, want := range map[bool]codes.Code{true: codes.InvalidArgument, false: codes.Unimplemented} {
		ctx := auth.NewContext(withCertificate(t, login), &auth.Identity{User: auth.Root})
		_, renewal := service.Issue(ctx, &conclavepb.IssueRequest{Profile: "client", Cn: auth.Root})
		_, server := service.Issue(ctx, &conclavepb.IssueRequest{Profile: "server", Hosts: []string{"web"}})
		_, join := service.CreateJoinToken(ctx, &conclavepb.CreateJoinTokenRequest{User: "alice"})
		for _, err := range []error{renewal, server, join} {
			if status.Code(err) != want || strings.Contains(err.Error(), "OIDC token") != login {
				t.Errorf("from a login: %t; error %v, want code %v", login, err, want)
			}
		}
	}
}

// restrictedMethods returns the methods of all services that require a user.
func restrictedMethods(t *testing.T) (list []string) {
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name())
				if auth.HasRule(method) && !auth.OpenToAll(method) {
					list = append(list, method)
				}
			}
		}
		return true
	})
	if len(list) < 80 {
		t.Fatalf("found only %d methods", len(list))
	}
	return list
}

// A login certificate is refused while authentication is disabled, even before the CA rejects it and
// its connection is closed.
func TestLoginCertificate_refusedWithoutAuthentication(t *testing.T) {
	authn := authenticator{backend: newFakeBackend(), certificateUser: alwaysRoot}
	for login, want := range map[bool]error{true: auth.ErrUserEmpty, false: nil} {
		ctx := withCertificate(t, login)
		streamCtx, _ := authn.authenticateLongLived(ctx)
		for _, method := range restrictedMethods(t) {
			_, unary := authn.authorizeUnary(ctx, methods.Lookup(method), nil)
			_, stream := authn.authenticateCall(ctx, method)
			if message := authn.authorize(streamCtx, method, nil); !errors.Is(unary, want) || !errors.Is(stream, want) || !errors.Is(message, want) {
				t.Errorf("%s, from a login: %t; call %v, stream %v, message %v", method, login, unary, stream, message)
			}
		}

		if err := newWatchAuthorizer(ctx, authn, nil, nil).checkStillAllowed(kv.WatchReport{}, &auth.View{}); !errors.Is(err, want) {
			t.Errorf("an open watch, from a login: %t; %v", login, err)
		}
	}

	_, err := (&keepAlive{leaseService: &leaseService{authn: authn}}).renew(withCertificate(t, true), 1, nil)
	if !errors.Is(err, auth.ErrUserEmpty) {
		t.Errorf("the renewal of a lease: %v", err)
	}
}

// The backend authorizes a request some time after its arrival.
func TestLoginCertificate_losesAccessDuringRequest(t *testing.T) {
	backend := newSwitchableBackend(t)
	user := auth.Root
	backend.on.Store(true)
	enabled := backend.view
	disabled := &auth.View{}
	authn := authenticator{backend: backend, certificateUser: func(*x509.Certificate) string { return user }}
	arrive := func(ctx context.Context) context.Context {
		ctx, err := authn.authorizeUnary(ctx, methods.Lookup(pb.Auth_UserAdd_FullMethodName), nil)
		must(t, err)
		return ctx
	}

	login := arrive(withCertificate(t, true))
	manual := arrive(withCertificate(t, false))
	password := arrive(metadata.NewIncomingContext(withCertificate(t, true), metadata.Pairs("token", "good")))
	if auth.LacksUser(login, enabled) || !auth.LacksUser(login, disabled) || !auth.LacksUser(password, disabled) || auth.LacksUser(manual, disabled) {
		t.Error("disabling authentication must reject exactly the requests with a login certificate")
	}

	authn.backend = authDisablingBackend{backend}
	if err := authn.authorize(login, pb.Cluster_MemberAdd_FullMethodName, nil); !errors.Is(err, errBackendCalled) {
		t.Errorf("authentication is disabled between two checks: %v", err)
	}

	user = "" // the rule is removed, or its user gets the role root
	if !auth.LacksUser(login, enabled) || auth.LacksUser(password, enabled) {
		t.Error("removing a login rule must reject exactly the requests that its certificate authenticated")
	}
}

var errBackendCalled = errors.New("the backend decides")

// authDisablingBackend is a backend whose authentication is disabled after the first call of AuthView.
type authDisablingBackend struct{ *switchableBackend }

func (b authDisablingBackend) AuthView() *auth.View {
	defer b.on.Store(false)
	return b.switchableBackend.AuthView()
}

func (authDisablingBackend) Authorize(context.Context, string, any) error { return errBackendCalled }

func TestAudit_omitsExplainedToken(t *testing.T) {
	method := methods.Lookup(conclavepb.PKI_ExplainLogin_FullMethodName)
	if target := fmt.Sprint(method.Target(&conclavepb.ExplainLoginRequest{IdToken: "the-token"})); strings.Contains(target, "the-token") {
		t.Errorf("the record has %s", target)
	}
}

func TestApply_loginRulesRequireCA(t *testing.T) {
	file := "version: 1\nauthentication: off\nusers: [{name: app, certificate: true}]\n" +
		"login-rules: [{name: app, user: app, issuer: 'https://issuer.example', audience: conclave, claims: {sub: web}}]\n"
	_, err := new(accessService).Apply(t.Context(), &conclavepb.AccessApplyRequest{File: []byte(file)})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "built-in CA") {
		t.Errorf("got %v", err)
	}
}
