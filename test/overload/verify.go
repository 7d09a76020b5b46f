package overload

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

// verify adds one member to the result, after the loads have ended.
func (w *witness) verify(result *Result, writes testproc.Writes) {
	err := w.verifyWrites(result, writes)
	if err == nil {
		w.verifyEvents(result, writes)
		err = errors.Join(w.verifyBursts(result), w.verifyLease(), w.verifyService(), w.verifyReleased())
	}
	if err != nil {
		w.logf("did not recover: %v", err)
	}
	w.stop()
	result.Recovered.record(err == nil)
	result.Leases.record(!w.leaseLost.Load())
	result.Status.add(w.status)
	result.Liveness.add(w.liveness)
	result.Health.add(w.health)
}

func (w *witness) read(prefix string) (resp *clientv3.GetResponse, err error) {
	err = w.cluster.retry(func(ctx context.Context) error {
		resp, err = w.cluster.admins[w.member].Get(ctx, prefix, clientv3.WithPrefix())
		return err
	})
	return resp, err
}

func (w *witness) verifyWrites(result *Result, writes testproc.Writes) error {
	resp, err := w.read(testproc.KeyPrefix)
	if err != nil {
		return err
	}
	stored := map[string]int64{}
	for _, kv := range resp.Kvs {
		stored[string(kv.Value)] = kv.ModRevision // the value of a key is its name
	}
	for _, write := range writes {
		result.Durable.record(stored[write.Key] == write.Revision)
	}
	return nil
}

func (w *witness) verifyBursts(result *Result) error {
	resp, err := w.read(burstKey)
	if err != nil {
		return err
	}
	var applied int64
	if len(resp.Kvs) > 0 {
		applied = resp.Kvs[0].Version
	}
	acknowledged := w.cluster.bursts.acknowledged.Load()
	result.Durable.add(Count{Failed: int(max(0, acknowledged-applied)), Total: int(acknowledged)})
	if extra := applied - acknowledged - w.cluster.bursts.uncertain.Load(); extra > 0 {
		result.problemf("m%d applied %d large puts that were refused", w.member+1, extra)
	}
	return nil
}

func (w *witness) verifyEvents(result *Result, writes testproc.Writes) {
	_ = w.cluster.retry(func(context.Context) error { // the events that do not arrive are counted below
		if w.revision.Load() < writes.Revision() {
			return errors.New("the watch is behind")
		}
		return nil
	})
	for _, write := range writes {
		_, received := w.events.Load(write.Revision)
		result.Events.record(received)
	}
	if n := w.outOfOrder.Load(); n > 0 {
		result.problemf("m%d sent %d events twice or out of order", w.member+1, n)
	}
}

func (w *witness) verifyLease() error {
	return w.cluster.retry(func(ctx context.Context) error {
		resp, err := w.client.TimeToLive(ctx, w.lease)
		if err == nil && resp.TTL < 0 {
			w.leaseLost.Store(true)
		}
		return err
	})
}

// verifyService checks that the user who caused the overload is served again, over every protocol.
func (w *witness) verifyService() error {
	for _, p := range []protocol{overGRPC, overJSON, overWebSocket} {
		j := &job{load: load{kind: "recovery", protocol: p}, cluster: w.cluster, member: w.member}
		if err := w.cluster.retry(j.requestEverything); err != nil {
			return fmt.Errorf("%s: %w", j.name(), err)
		}
	}
	return nil
}

func (j *job) requestEverything(ctx context.Context) error {
	if err := j.setUp(); err != nil {
		return err
	}
	c := j.client(ctx)
	_, err := openWatch(ctx, c, j.prefixWatch(j.ownPrefix(), 0))
	if err != nil || j.protocol == overWebSocket {
		return err
	}
	return errors.Join(j.cluster.bursts.put(ctx, c, j.largePut()), c.call(ctx, methodRange, j.largeList()))
}
