package api

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/api/methods"
)

var (
	// errNoCAs has the code of a member without the service, so that clients behave as they did before.
	errNoCAs = status.Error(codes.Unimplemented, "the cluster has no CAs yet: run conclave cert ca adopt")

	errCertificateRequired = status.Error(codes.PermissionDenied,
		"while members serve old clients, this request requires https and a client certificate; "+
			"to issue one, run on a member's host: conclave cert issue root --data-dir DIR --cluster-secret-file FILE")
)

// available reports whether the cluster uses the built-in CA. c may be nil.
func (c *certificates) available() bool { return c != nil && !c.authn.oldClients.Pending() }

// refuseAnonymous keeps old clients without a certificate from obtaining credentials. A password is not enough while
// any member admits them: with authentication off, they can create the user root and enable it.
func (c *certificates) refuseAnonymous(ctx context.Context, method string) error {
	proxied := len(metadata.ValueFromIncomingContext(ctx, listener.AnonymousKey)) > 0
	certified := len(callerChain(ctx)) > 0 && !proxied
	if certified || methods.Lookup(method).Effect == methods.Read {
		return nil
	}
	remaining, open := c.issuer.RemainingAccess()
	mayBeOldClient := proxied && len(remaining) > 0
	if open || mayBeOldClient {
		return errCertificateRequired
	}
	return nil
}
