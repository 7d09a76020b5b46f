package main

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// anonymousRemedies returns the remedies for a request without a user. s may be nil.
func anonymousRemedies(s *session.Session) []problem.Remedy {
	if s != nil && s.Auth == nil && s.Identity.User != "" {
		return hint("the certificate of " + s.Identity.String() + " identifies nobody, usually because the user was deleted; " +
			"an administrator can check the user, and issue a new certificate")
	}
	return []problem.Remedy{
		problem.Do("authentication is enabled: set --user, or --cert with a user's certificate; if you did, check whether the user was deleted").
			Run("cert", "verify", "FILE"),
		problem.Do("while authentication is disabled, a member with --client-cert-optional requires a certificate"),
	}
}

// canceledHint says why the server canceled a command's watch, if it gave a reason.
func canceledHint(line cmdline.Line) string {
	switch reason := session.Last(line.App).CancelReason(); {
	case reason == "":
		return ""
	case errcode.OfText(reason) == errcode.PermissionDenied:
		return session.Caller(line.App) + " has lost permission to read these keys"
	case errcode.OfText(reason) == errcode.InvalidToken:
		return "the login is no longer valid, for example because the user was deleted or the password was changed"
	default:
		return "the server canceled the watch: " + reason
	}
}

// contextHidesLocalAccess reports whether a session, which may be nil, uses a context's certificate on a member's host.
func contextHidesLocalAccess(s *session.Session) bool {
	return s != nil && s.Settings.Name != "" && !session.AnySet(cmdline.Globals(s.CLI), "cert") && s.HasLocalMember()
}

// deniedSilently reports whether a command was denied although its error, which is etcdctl's, does not say so.
func deniedSilently(line cmdline.Line) bool {
	switch session.Last(line.App).Denied().(type) {
	case *pb.WatchCreateRequest:
		return true
	case *pb.RangeRequest:
		return line.Words[0].Name == "elect"
	}
	return false
}

// usesContextCertificate reports whether a session connects with a context's certificate that cannot log in again.
func usesContextCertificate(s *session.Session) bool {
	if s == nil || s.Settings.Name == "" {
		return false
	}
	saved, _ := session.SelectedContext(s.CLI) // the session has read it
	cert := saved.Leaf()
	return cert != nil && saved.Cert == s.TLS.Cert && !certificate.IsLogin(cert)
}

// lockoutRemedies say how a context gets a certificate and the CAs again. Neither can be renewed without a connection.
func lockoutRemedies(saved contexts.Context) []problem.Remedy {
	name, err := certificate.NameOf(saved.Leaf())
	if err != nil {
		return nil
	}

	token := saved.Name + ".token"
	return []problem.Remedy{
		problem.Do("if the context's CA was retired or its certificate revoked, ask an administrator for a join token").
			RunOnHost("conclave", "join-token", "create", "--user", name.User, "--out", token),
		problem.Then("exchange the token for a new certificate").
			RunOnHost("conclave", "cert", "request", "--join-token-file", token, "--save-context", saved.Name, "--force"),
	}
}
