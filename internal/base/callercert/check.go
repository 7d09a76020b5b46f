package callercert

import "context"

// A Check returns an error for the client if the caller's certificate is no longer valid in this member's newest
// state. It does not wait for other members, and may be called after the request has ended.
type Check func() error

type checkKey struct{}

// NewContext returns ctx for a caller who has presented a certificate. A nil check removes an earlier one.
func NewContext(ctx context.Context, check Check) context.Context {
	return context.WithValue(ctx, checkKey{}, check)
}

// FromContext returns nil if the caller has no certificate that can be revoked.
func FromContext(ctx context.Context) Check {
	check, _ := ctx.Value(checkKey{}).(Check)
	return check
}

// Verify runs the check in ctx, if there is one.
func Verify(ctx context.Context) error {
	if check := FromContext(ctx); check != nil {
		return check()
	}
	return nil
}
