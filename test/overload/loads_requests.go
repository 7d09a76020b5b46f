package overload

import (
	"context"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const hugeListMB = 300

// largeList returns a request that a member of 512 MiB must serve if it is alone.
func (j *job) largeList() []byte {
	if j.protocol == overGRPC {
		return j.protocol.encode(listOf(92))
	}
	return j.protocol.encode(listOf(20))
}

func (j *job) largePut() []byte {
	return j.protocol.encode(&pb.PutRequest{Key: []byte(burstKey), Value: newValue(megabyte)})
}

// list reads large lists at full speed.
func (j *job) list(ctx context.Context) {
	runConcurrently(j.clients, func(int) {
		c := j.client(ctx)
		j.repeat(ctx, func() error { return c.call(ctx, methodRange, j.largeList()) })
	})
}

// pauseLists stops reading in the middle of large lists.
func (j *job) pauseLists(ctx context.Context) {
	runConcurrently(j.clients, func(int) {
		resp, err := j.client(ctx).open(ctx, methodRange, j.largeList())
		if err == nil {
			err = resp.skip(megabyte)
		}
		j.record(ctx, err)
	})
}

// listEverything requests a response of hugeListMB. If there is less data, a transaction reads it several times.
func (j *job) listEverything(ctx context.Context) {
	list := listOf(hugeListMB)
	m, request := methodRange, j.protocol.encode(list)
	if stored := j.cluster.dataMB; stored < hugeListMB {
		read := []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: list}}}
		txn := &pb.TxnRequest{Success: slices.Repeat(read, (hugeListMB+stored-1)/stored)}
		m, request = methodTxn, j.protocol.encode(txn)
	}
	c := j.client(ctx)
	runConcurrently(j.clients, func(int) {
		j.repeat(ctx, func() error { return c.call(ctx, m, request) })
	})
}

// burstWrites counts the puts of burstKey, whose version says how many were applied.
type burstWrites struct {
	acknowledged atomic.Int64
	uncertain    atomic.Int64 // neither acknowledged nor refused with "too many requests"
}

func (b *burstWrites) put(ctx context.Context, c *client, request []byte) error {
	err := c.call(ctx, methodPut, request)
	if err == nil {
		b.acknowledged.Add(1)
	} else if !hasMessage(err, "too many requests") {
		b.uncertain.Add(1)
	}
	return err
}

func (j *job) putBurst(ctx context.Context) { j.putConcurrently(ctx, j.client(ctx)) }

func (j *job) putLimitedBurst(ctx context.Context) {
	j.putConcurrently(ctx, j.clientOf(ctx, limitedUser, j.protocol))
}

// putConcurrently does not repeat its puts, which bounds the history of a round.
func (j *job) putConcurrently(ctx context.Context, c *client) {
	request := j.largePut()
	runConcurrently(j.clients, func(int) { j.record(ctx, j.cluster.bursts.put(ctx, c, request)) })
}

// flood makes small calls without a pause. A quarter of the callers write.
func (j *job) flood(ctx context.Context) {
	get := j.smallGet()
	put := j.protocol.encode(&pb.PutRequest{Key: []byte(smallKey), Value: newValue(256)})
	c := j.client(ctx)
	runConcurrently(j.clients, func(i int) {
		j.repeat(ctx, func() error {
			if i%4 == 0 {
				return c.call(ctx, methodPut, put)
			}
			return c.call(ctx, methodRange, get)
		})
	})
}

// sendPartialRequests begins large requests, and finishes none. A request counts as served when it has begun.
func (j *job) sendPartialRequests(ctx context.Context) {
	m, request := methodPut, j.largePut()
	if j.protocol == overWebSocket {
		m, request = methodWatch, j.encodeWatch(&pb.WatchCreateRequest{Key: newValue(megabyte)})
	}
	const callsPerClient = 50
	runConcurrently(j.clients/callsPerClient, func(int) {
		c := j.client(ctx)
		runConcurrently(callsPerClient, func(int) {
			if err := c.sendPartial(ctx, m, request, func() { j.record(ctx, nil) }); err != nil {
				j.record(ctx, err)
			}
		})
	})
}
