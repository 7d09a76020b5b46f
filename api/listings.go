package api

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/member/shares"
)

const (
	// maxConcurrentListings is how many listings are built at once. Their memory is counted only afterwards.
	maxConcurrentListings = 4
	// listingWeight is the memory of a listing and its encoding, for each byte of the encoding.
	listingWeight = 4
)

// listings keeps the responses of listings within the memory budget.
type listings struct {
	memory   *budget.Budget
	timeout  time.Duration // for the wait
	caller   func(context.Context) shares.Caller
	codec    *accountingCodec
	building shares.Semaphore
}

func newListings(o Options, authn authenticator, codec *accountingCodec) *listings {
	return &listings{
		memory: o.Memory, timeout: o.RequestTimeout, caller: authn.caller, codec: codec,
		building: shares.Semaphore{Seats: maxConcurrentListings},
	}
}

// counted returns the handler of a method, wrapped if the method is a listing.
func (l *listings) counted(method *methods.Method, handler grpc.UnaryHandler) grpc.UnaryHandler {
	if !method.Listing {
		return handler
	}
	return func(ctx context.Context, req any) (any, error) {
		caller := l.caller(ctx)
		held := &listingMemory{hold: l.memory.Hold(budget.Responses, caller)}
		resp, err := l.build(ctx, caller, &held.hold, func() (any, error) { return handler(ctx, req) })
		if err != nil || held.hold.Bytes() == 0 {
			held.Sent()
			return resp, err
		}
		l.codec.countUntilSent(ctx, resp, held)
		return resp, nil
	}
}

// build returns a listing whose memory is in hold. If that memory is not free, it drops the listing, waits, and
// builds it again.
func (l *listings) build(ctx context.Context, caller shares.Caller, hold *budget.Hold, list func() (any, error)) (any, error) {
	waitCtx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	weight := int64(listingWeight)
	if jsongateway.CallerOf(ctx) != nil {
		weight *= jsonWeight
	}

	for waitCtx.Err() == nil && l.building.Begin(waitCtx, caller.About(nil)) == nil {
		resp, err := list()
		size := int64(sizeOf(resp))
		l.building.End()
		need := min(size*weight, l.memory.Largest()) // a listing cannot be read in parts
		if err != nil || size < minCountedResponse || need <= hold.Bytes() || hold.TryGrow(need-hold.Bytes()) {
			return resp, err
		}

		hold.Release()
		if errors.Is(hold.Grow(waitCtx, need), budget.ErrTooLarge) {
			return nil, member.ErrResponseTooLarge
		}
	}

	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, errTooManyRequests
}

// listingMemory is the heldMemory of a listing.
type listingMemory struct{ hold budget.Hold }

func (m *listingMemory) Shrink(to int64) { m.hold.Shrink(m.hold.Bytes() - to) }
func (m *listingMemory) Sent()           { m.hold.Release() }
