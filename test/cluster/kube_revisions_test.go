package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"google.golang.org/protobuf/proto"
)

// compactKey is the key by which apiservers agree which one compacts, and to which revision.
const compactKey = "compact_rev_key"

// A compactor compacts as each apiserver does every five minutes. Only one compactor can increment the key's
// version, and that one compacts to the revision of its previous round.
type compactor struct {
	client   *kubernetes.Client
	version  int64 // last known version of compactKey
	revision int64 // revision of the previous round
}

// round returns the revision that was compacted to, 0 if another apiserver was
// first or there is nothing to compact yet.
func (c *compactor) round(ctx context.Context) (int64, error) {
	resp, err := c.client.Txn(ctx).If(clientv3.Compare(clientv3.Version(compactKey), "=", c.version)).
		Then(clientv3.OpPut(compactKey, strconv.FormatInt(c.revision, 10))).
		Else(clientv3.OpGet(compactKey)).Commit()
	if err != nil {
		return 0, err
	}

	compactRev := c.revision
	c.revision = resp.Header.Revision
	if !resp.Succeeded {
		found := resp.Responses[0].GetResponseRange().Kvs
		if len(found) != 1 {
			return 0, fmt.Errorf("the transaction did not find %s at version %d or any other", compactKey, c.version)
		}
		c.version = found[0].Version
		return 0, nil
	}

	if c.version++; compactRev == 0 {
		return 0, nil
	}
	_, err = c.client.Compact(ctx, compactRev)
	return compactRev, err
}

// kubeCompaction lets three apiservers race to compact, and exactly one wins each round. Reads, lists and watches
// then fail below the compacted revision, and succeed from it on.
func kubeCompaction(k *kube) {
	const rounds = 5
	compactions := k.Watch(k.ctx, compactKey, clientv3.WithRev(k.currentRevision()+1))
	var compactors []*compactor
	for i := range 3 {
		compactors = append(compactors, &compactor{client: k.dial(i)})
	}

	latestRev := k.create("a", "0")
	firstRev := latestRev
	compacted := int64(0)
	for n := range rounds {
		compactedTo := make([]int64, len(compactors))
		prevVersion := compactors[0].version
		var wg sync.WaitGroup
		for i, c := range compactors {
			wg.Go(func() {
				var err error
				if compactedTo[i], err = c.round(k.ctx); err != nil {
					k.t.Errorf("round %d, apiserver %d: %v", n, i, err)
				}
			})
		}
		wg.Wait()

		winners := 0
		for i, c := range compactors {
			if c.version != prevVersion+1 {
				k.t.Fatalf("round %d: apiserver %d knows version %d, want %d", n, i, c.version, prevVersion+1)
			}
			if compactedTo[i] > 0 {
				winners++
				compacted = compactedTo[i]
			}
		}
		// The first round has no previous revision to compact to.
		if n > 0 && winners != 1 {
			k.t.Fatalf("round %d: %d apiservers have compacted", n, winners)
		}

		if ev := k.events(compactions, 1)[0]; ev.Kv.Version != prevVersion+1 {
			k.t.Errorf("round %d: the watch saw %v", n, ev)
		}
		latestRev = k.put("a", strconv.Itoa(n+1), latestRev)
	}

	_, err := k.Kubernetes.List(k.ctx, k.prefix, kubernetes.ListOptions{Revision: firstRev})
	k.wantCompacted("a list", err)
	_, err = k.Kubernetes.List(k.ctx, k.prefix, kubernetes.ListOptions{Revision: firstRev, Limit: 500, Continue: k.key("a") + "\x00"})
	k.wantCompacted("the next page of a list", err)
	_, err = k.Kubernetes.Get(k.ctx, k.key("a"), kubernetes.GetOptions{Revision: compacted - 1})
	k.wantCompacted("a read right before the compaction", err)
	if resp, err := k.Kubernetes.Get(k.ctx, k.key("a"), kubernetes.GetOptions{Revision: compacted}); err != nil || resp.KV == nil {
		k.t.Errorf("a read at the compaction, %d: %+v, %v", compacted, resp, err)
	}

	_, err = k.Compact(k.ctx, compacted)
	k.wantCompacted("the same compaction again", err)

	resp, open := <-k.watch(firstRev - 1)
	if !open || resp.CompactRevision != compacted || !resp.Canceled {
		k.t.Errorf("a watch from %d got %+v, want a cancellation for the compaction at %d", firstRev, resp, compacted)
	}
	k.wantCompacted("a watch", resp.Err())
	for _, ev := range k.events(k.watch(compacted-1), int(latestRev-compacted+1)/2) { // each round writes twice, this key once
		if ev.Kv.ModRevision < compacted {
			k.t.Errorf("a watch from the compaction saw %v", ev)
		}
	}
}

// wantCompacted fails unless kube-apiserver would recognize err as a compaction error.
func (k *kube) wantCompacted(op string, err error) {
	k.t.Helper()
	if !errors.Is(err, rpctypes.ErrCompacted) || !strings.Contains(err.Error(), "mvcc: required revision has been compacted") {
		k.t.Errorf("%s: %v, want a compaction error", op, err)
	}
}

// kubeLease attaches events to one lease that is never renewed or revoked. When it expires, and no earlier, they
// are deleted in one revision, and the watch reports each with its previous value.
func kubeLease(k *kube) {
	const objects, ttl = 1000, 4
	before := k.currentRevision()
	ch := k.watch(before)

	granted := time.Now()
	lease, err := k.Grant(k.ctx, ttl)
	k.must(err)
	if lease.ID <= 0 || lease.TTL != ttl {
		k.t.Errorf("%+v", lease)
	}

	var batches []clientv3.Op // in one transaction, so that a slow disk is done within the TTL
	for i := 0; i < objects; {
		var ops []clientv3.Op
		for ; len(ops) < 100; i++ {
			ops = append(ops, clientv3.OpPut(k.key(i), strconv.Itoa(i), clientv3.WithLease(lease.ID)))
		}
		batches = append(batches, clientv3.OpTxn(nil, ops, nil))
	}
	_, err = k.Txn(k.ctx).Then(batches...).Commit()
	k.must(err)
	puts := k.events(ch, objects)

	resp := <-ch
	for resp.IsProgressNotify() {
		resp = <-ch
	}
	if lived := time.Since(granted); lived < ttl*time.Second {
		k.t.Errorf("the lease expired only %v after it was requested", lived)
	}
	if len(resp.Events) != objects {
		k.t.Fatalf("%d events in one response, want %d: %v", len(resp.Events), objects, resp.Err())
	}

	expiryRev := puts[len(puts)-1].Kv.ModRevision + 1
	seen := map[string]bool{}
	for _, ev := range resp.Events {
		seen[string(ev.Kv.Key)] = true
		if ev.Type != mvccpb.Event_DELETE || ev.Kv.ModRevision != expiryRev || string(ev.PrevKv.GetValue()) != strings.TrimPrefix(string(ev.Kv.Key), k.prefix) || ev.PrevKv.GetLease() != int64(lease.ID) {
			k.t.Fatalf("%v, want a deletion at %d with the previous value", ev, expiryRev)
		}
	}

	n, err := k.Kubernetes.Count(k.ctx, k.prefix, kubernetes.CountOptions{})
	if err != nil || n != 0 || len(seen) != objects {
		k.t.Errorf("%d objects are left, %d were deleted, %v", n, len(seen), err)
	}
	if left, err := k.TimeToLive(k.ctx, lease.ID); err != nil || left.TTL != -1 {
		k.t.Errorf("the lease: %+v, %v", left, err)
	}
}

// kubeRangeStream checks that the merged parts of a stream equal a list.
func kubeRangeStream(k *kube) {
	const objects = 3000
	k.fill(objects, 1000)
	want, err := k.KV.Get(k.ctx, k.prefix, clientv3.WithPrefix())
	k.must(err)

	parts, err := k.GetStream(k.ctx, k.prefix, clientv3.WithPrefix())
	k.must(err)
	got := &pb.RangeResponse{}
	last := ""
	for p := range parts {
		k.must(p.Err())
		if got.Header != nil {
			k.t.Error("there is more after the part with the header")
		}
		for _, kv := range p.Kvs {
			if string(kv.Key) <= last {
				k.t.Fatalf("%s after %s", kv.Key, last)
			}
			last = string(kv.Key)
		}
		proto.Merge(got, p.RangeResponse)
	}

	if want.Header.MemberId, got.Header.MemberId = 0, 0; !proto.Equal(got, (*pb.RangeResponse)(want)) || got.Count != objects || got.More {
		k.t.Errorf("the stream has %d keys, count %d, %v; the list %d keys, count %d, %v", len(got.Kvs), got.Count, got.Header, len(want.Kvs), want.Count, want.Header)
	}
}

// fill creates n objects of a size.
func (k *kube) fill(n, size int) {
	k.t.Helper()
	value := string(make([]byte, size))
	for i := 0; i < n; {
		var ops []clientv3.Op
		// Keep each transaction below the server's limits on operations and request size.
		for len(ops) < 100 && len(ops)*size < 1<<20 && i < n {
			ops = append(ops, clientv3.OpPut(k.key(fmt.Sprintf("%06d", i)), value))
			i++
		}
		_, err := k.Txn(k.ctx).Then(ops...).Commit()
		k.must(err)
	}
}

// kubeRangeStreamCompacted: a stream whose revision is compacted while it is read
// ends with that error, as a list would.
func kubeRangeStreamCompacted(k *kube) {
	k.fill(800, 16<<10)
	cfg := k.sys.config(0)
	cfg.DialOptions = append(cfg.DialOptions, smallWindow())
	c := k.dialWith(cfg)

	stream, err := pb.NewKVClient(c.ActiveConnection()).RangeStream(k.ctx, &pb.RangeRequest{Key: []byte(k.prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(k.prefix))})
	k.must(err)
	if _, err := stream.Recv(); err != nil {
		k.t.Fatal(err)
	}

	resp, err := c.Put(k.ctx, k.key("more"), "v")
	k.must(err)
	_, err = c.Compact(k.ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
	k.must(err)

	for err == nil {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		k.t.Fatal("the stream has ended as if nothing had been compacted")
	}
	k.wantCompacted("the stream", rpctypes.Error(err))

	_, err = k.Delete(k.ctx, k.prefix, clientv3.WithPrefix())
	k.must(err)
}
