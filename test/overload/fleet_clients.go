package overload

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	fleetKey = loadPrefix + "config"
	// fleetTTL outlasts a run, in seconds, so that agents need no timers and no check depends on the host's speed.
	fleetTTL = 3600
)

// fleetClient has its own connection with a watch of fleetKey. Over gRPC, it also has a lease with a keep-alive
// stream. It does not use etcd's client, whose timers cost much CPU time, and whose retries hide refusals.
type fleetClient struct {
	lease        int64
	nextRevision int64 // where the watch resumes; 0 before the first event

	disconnect   context.CancelFunc
	receive      func(*pb.WatchResponse) error
	keepAlive    pb.Lease_LeaseKeepAliveClient // nil over JSON
	keys         pb.KVClient                   // nil over JSON
	newKeepAlive func() (pb.Lease_LeaseKeepAliveClient, error)
}

// connect makes one attempt to connect to the job's member. The connection lasts until ctx is done.
func (c *fleetClient) connect(ctx context.Context, j *job) error {
	ctx, c.disconnect = context.WithCancel(ctx)
	watch := &pb.WatchCreateRequest{Key: []byte(fleetKey), StartRevision: c.nextRevision}

	return c.attempt(func() error {
		if j.protocol == overGRPC {
			return c.connectAgent(ctx, j, watch)
		}
		stream, err := openWatch(ctx, j.client(ctx), j.encodeWatch(watch))
		c.receive = func(resp *pb.WatchResponse) error { return stream.next(resp) }
		return err
	})
}

// attempt runs a step, and closes the connection if it fails or takes longer than recoveryTimeout.
func (c *fleetClient) attempt(step func() error) error {
	timer := time.AfterFunc(recoveryTimeout, c.disconnect)
	err := step()
	if !timer.Stop() {
		return fmt.Errorf("no response within %v", recoveryTimeout)
	}
	if err != nil {
		c.disconnect()
	}
	return err
}

func (c *fleetClient) connectAgent(ctx context.Context, j *job, watch *pb.WatchCreateRequest) error {
	const bufferSize = 2 << 10 // the defaults would be most of the test's memory
	config := j.cluster.users[loadUser].Clone()
	config.CurvePreferences = []tls.CurveID{tls.X25519} // as in newClient
	address := strings.TrimPrefix(j.cluster.Members[j.member].ClientURL, "https://")
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithNoProxy(), grpc.WithReadBufferSize(bufferSize), grpc.WithWriteBufferSize(bufferSize))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	c.keys = pb.NewKVClient(conn)

	if err := c.holdLease(ctx, pb.NewLeaseClient(conn)); err != nil {
		return fmt.Errorf("lease: %w", err)
	}
	if err := c.startWatch(ctx, pb.NewWatchClient(conn), watch); err != nil {
		return fmt.Errorf("watch: %w", err)
	}
	return nil
}

func (c *fleetClient) holdLease(ctx context.Context, leases pb.LeaseClient) (err error) {
	if c.lease == 0 {
		granted, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: fleetTTL})
		if err != nil {
			return err
		}
		c.lease = granted.ID
	}

	c.newKeepAlive = func() (pb.Lease_LeaseKeepAliveClient, error) { return leases.LeaseKeepAlive(ctx) }
	if c.keepAlive, err = c.newKeepAlive(); err != nil {
		return err
	}
	return c.renew()
}

// renew renews the client's lease, if it has one. On a busy host, thousands of renewals outlast the member's
// request timeout. Like etcd's client, it then opens another stream. A refusal is not retried.
func (c *fleetClient) renew() error {
	if c.keepAlive == nil {
		return nil
	}

	for {
		err := c.renewOnce()
		if !hasMessage(err, "request timed out") {
			return err
		}
		if c.keepAlive, err = c.newKeepAlive(); err != nil {
			return err
		}
	}
}

func (c *fleetClient) renewOnce() error {
	_ = c.keepAlive.Send(&pb.LeaseKeepAliveRequest{ID: c.lease}) // Recv returns the cause of a failure
	resp, err := c.keepAlive.Recv()
	if err == nil && resp.TTL <= 0 {
		return errors.New("the lease was lost")
	}
	return err
}

func (c *fleetClient) startWatch(ctx context.Context, watches pb.WatchClient, watch *pb.WatchCreateRequest) error {
	stream, err := watches.Watch(ctx)
	if err != nil {
		return err
	}
	c.receive = func(resp *pb.WatchResponse) error { return stream.RecvMsg(resp) }

	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: watch}}
	_ = stream.Send(request) // Recv returns the cause of a failure
	resp, err := stream.Recv()
	if err != nil {
		return err
	}
	if resp.Canceled || !resp.Created {
		return fmt.Errorf("not created: %s", resp.CancelReason)
	}
	return nil
}

// readAndWrite makes an agent read fleetKey and write a status at the same time.
func (c *fleetClient) readAndWrite(ctx context.Context) error {
	if c.keys == nil {
		return nil
	}

	written := make(chan error, 1)
	go func() {
		status := &pb.PutRequest{Key: fmt.Append(nil, loadPrefix, c.lease), Value: newValue(500)}
		written <- retryUntilAdmitted(ctx, c.keys.Put, status)
	}()
	err := retryUntilAdmitted(ctx, c.keys.Range, &pb.RangeRequest{Key: []byte(fleetKey)})
	return errors.Join(err, <-written)
}

// retryUntilAdmitted repeats a call whose wait for memory has timed out, which depends on the host's speed.
func retryUntilAdmitted[Q, R any](ctx context.Context, call func(context.Context, Q, ...grpc.CallOption) (R, error), request Q) error {
	for {
		_, err := call(ctx, request)
		if !hasMessage(err, "too many requests") || !wait.For(ctx, time.Second) {
			return err
		}
	}
}

// awaitEvent reads the watch up to the event of a revision. A put that was retried can cause earlier events.
func (c *fleetClient) awaitEvent(revision int64) error {
	for {
		var resp pb.WatchResponse
		if err := c.receive(&resp); err != nil {
			return err
		}
		if resp.Canceled {
			return fmt.Errorf("the watch was canceled: %s", resp.CancelReason)
		}

		for _, event := range resp.Events {
			if event.Kv.ModRevision == revision {
				c.nextRevision = revision + 1
				return nil
			}
		}
	}
}
