package api

import (
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/budget"
)

// maxInFlightRenewals bounds the running renewals of one stream. The client's next renewal waits in the
// connection. It is large enough for a client with 20,000 leases of 10 s, even if each renewal takes half a second.
const maxInFlightRenewals = 4096

// maxRelayedRenewals is that bound for a stream that opens during a migration. It is lower, because the
// relay refuses the requests of all clients while too many are waiting.
const maxRelayedRenewals = 1024

const (
	// includedRenewals is how many renewals of a stream may run without memory from the budget. So a lack of
	// memory slows a stream down, but never stops it.
	includedRenewals = 8
	// renewalBytes is the approximate memory of a running renewal.
	renewalBytes = 4 << 10
)

// renewal is one running renewal. The renewals of a stream form a linked list, so that a stream
// with few of them takes little memory.
type renewal struct {
	wait     func() (*pb.LeaseKeepAliveResponse, error)
	record   *pendingRecord // nil: nothing is recorded
	included bool           // among includedRenewals
	next     chan *renewal  // closed after the last one
}

func newRenewal() *renewal {
	return &renewal{next: make(chan *renewal, 1)}
}

// keepAlive is one call of LeaseKeepAlive.
type keepAlive struct {
	*leaseService
	pb.Lease_LeaseKeepAliveServer
	inFlight chan struct{} // one element for each running renewal
	included chan struct{} // the same for includedRenewals
	hold     budget.Hold   // for the other renewals
	recvErr  error         // why the list has ended; read it after the last renewal
}

// LeaseKeepAlive runs renewals in parallel, and responds in the order of the requests. A client
// renews all of its leases over one stream, and each renewal may wait for an entry of the log.
// For a lease that does not exist the response has TTL 0, and the stream continues. The receiving
// goroutine exits soon after this call does, since Recv then fails.
func (s *leaseService) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()

	limit := maxInFlightRenewals
	if s.relay.Active() {
		limit = maxRelayedRenewals
	}
	k := &keepAlive{leaseService: s, Lease_LeaseKeepAliveServer: stream, inFlight: make(chan struct{}, limit)}
	k.included = make(chan struct{}, includedRenewals)
	k.hold = s.memory.Hold(budget.Streams, s.authn.presumedClient(ctx))

	first := newRenewal() // an empty renewal: the head of the list
	s.receivers.Go(func() {
		k.receiveAll(ctx, first)
		<-ctx.Done() // responses may still wait for the client
		k.hold.Release()
	})
	return k.sendAll(ctx, first)
}

// receiveAll starts a renewal for each request, and appends it to the list after last.
func (k *keepAlive) receiveAll(ctx context.Context, last *renewal) {
	defer func() { close(last.next) }()
	covered := false // the audit record of the first renewal covers the later ones
	for {
		req, err := k.Recv()
		if err != nil {
			k.recvErr = err
			return
		}

		r := newRenewal()
		if k.recvErr = k.admit(ctx, r); k.recvErr != nil {
			return
		}

		record := k.audit.startRecord(methods.Lookup(pb.Lease_LeaseKeepAlive_FullMethodName), req, time.Now())
		record.coveredByStream(covered)
		neverBlocks := covered && !k.authn.backend.AuthView().Enabled() && !k.relay.Active()
		if neverBlocks && k.authn.requireUser(ctx, pb.Lease_LeaseKeepAlive_FullMethodName) == nil {
			r.wait = k.backend.BeginLeaseRenew(ctx, req.GetID())
			r.record = record
		} else { // authentication, the audit log and the relay may block
			r.wait = k.renewAsync(ctx, req.GetID(), record)
		}
		covered = true

		last.next <- r
		last = r
	}
}

// admit waits until a renewal may start.
func (k *keepAlive) admit(ctx context.Context, r *renewal) error {
	select {
	case k.inFlight <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	// If all included slots are taken, use the budget. Failing that, wait for a slot.
	if len(k.included) == includedRenewals && k.hold.TryGrow(renewalBytes) {
		return nil
	}
	select {
	case k.included <- struct{}{}:
		r.included = true
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// release reverses admit.
func (k *keepAlive) release(r *renewal) {
	if r.included {
		<-k.included
	} else {
		k.hold.Shrink(renewalBytes)
	}
	<-k.inFlight
}

// renewAsync calls renew in a new goroutine, and returns a function that waits for it.
func (k *keepAlive) renewAsync(ctx context.Context, id int64, record *pendingRecord) func() (*pb.LeaseKeepAliveResponse, error) {
	var resp *pb.LeaseKeepAliveResponse
	var err error
	done := make(chan struct{})
	k.receivers.Go(func() {
		defer close(done)
		resp, err = k.renew(ctx, id, record)
	})
	return func() (*pb.LeaseKeepAliveResponse, error) {
		select {
		case <-done:
			return resp, err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// renew authenticates the caller again, and renews a lease.
func (k *keepAlive) renew(ctx context.Context, id int64, record *pendingRecord) (resp *pb.LeaseKeepAliveResponse, err error) {
	defer func() { record.finish(ctx, resp, err, toGRPC(err)) }()
	if ctx, err = k.authn.authenticateLongLived(ctx); err != nil {
		return nil, err
	}
	if err := k.authn.requireUser(ctx, pb.Lease_LeaseKeepAlive_FullMethodName); err != nil {
		return nil, err
	}
	if err := record.ensureRecordable(ctx); err != nil {
		return nil, err
	}
	if resp, err = k.LeaseRenew(ctx, id); err != nil {
		k.authn.logDenial(auth.FromContext(ctx))
	}
	return resp, err
}

// sendAll sends the responses of the renewals after last, in their order.
func (k *keepAlive) sendAll(ctx context.Context, last *renewal) error {
	for {
		select {
		case r, more := <-last.next:
			switch {
			case !more && errors.Is(k.recvErr, io.EOF):
				return nil
			case !more:
				return k.recvErr
			}
			last = r
		case <-ctx.Done():
			return context.Cause(ctx)
		}

		resp, err := last.wait()
		last.record.finish(ctx, resp, err, toGRPC(err))
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		}

		k.release(last)
		if err := k.Send(resp); err != nil {
			return err
		}
	}
}
