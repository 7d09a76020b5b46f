package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// kubeWatch checks that a watch reports every change after a list, with the previous value. A delete event has
// only the key and the revision.
func kubeWatch(k *kube) {
	k.create("before", "x")
	list, err := k.Kubernetes.List(k.ctx, k.prefix, kubernetes.ListOptions{})
	k.must(err)

	first := k.create("a", "1")
	ch := k.watch(list.Revision) // one from history, the others live
	second := k.put("a", "2", first)
	third := k.remove("a", second)
	fourth := k.create("a", "3")

	want := []struct {
		kind                 mvccpb.Event_EventType
		value, prev          string
		create, mod, version int64
	}{
		{mvccpb.Event_PUT, "1", "", first, first, 1},
		{mvccpb.Event_PUT, "2", "1", first, second, 2},
		{mvccpb.Event_DELETE, "", "2", 0, third, 0},
		{mvccpb.Event_PUT, "3", "", fourth, fourth, 1},
	}
	for i, ev := range k.events(ch, len(want)) {
		w := want[i]
		if ev.Type != w.kind || string(ev.Kv.Key) != k.key("a") || string(ev.Kv.Value) != w.value || ev.Kv.CreateRevision != w.create ||
			ev.Kv.ModRevision != w.mod || ev.Kv.Version != w.version || string(ev.PrevKv.GetValue()) != w.prev || (ev.PrevKv == nil) != (w.prev == "") {
			k.t.Errorf("event %d: %v, want %+v", i, ev, w)
		}
	}
}

// kubeWatchesOfOneStream opens a watch per resource, all on one stream. Half of them start from history.
func kubeWatchesOfOneStream(k *kube) {
	const resources = 300
	before := k.currentRevision()
	ctx := clientv3.WithRequireLeader(k.ctx)
	var chans []clientv3.WatchChan
	watch := func(r int) {
		chans = append(chans, k.Watch(ctx, k.key(r)+"/", clientv3.WithPrefix(), clientv3.WithRev(before+1), clientv3.WithPrevKV()))
	}

	for r := range resources / 2 {
		watch(r)
	}
	revisions := make([]int64, resources)
	for r := range resources {
		revisions[r] = k.create(fmt.Sprintf("%d/x", r), "v")
	}
	for r := resources / 2; r < resources; r++ {
		watch(r)
	}

	for r, ch := range chans {
		if ev := k.events(ch, 1)[0]; ev.Kv.ModRevision != revisions[r] || string(ev.Kv.Key) != k.key(fmt.Sprintf("%d/x", r)) {
			k.t.Errorf("watch %d saw %v", r, ev)
		}
	}

	// No events are pending, so each watch must respond to a progress request. Repeat until the member has applied the
	// last revision.
	last := k.create("none", "v")
	for progressRev := int64(0); progressRev < last && !k.t.Failed(); {
		k.must(k.RequestProgress(ctx))
		for r, ch := range chans {
			resp := <-ch
			if !resp.IsProgressNotify() || resp.Header.Revision < progressRev {
				k.t.Errorf("watch %d: %+v, want progress up to %d", r, resp, progressRev)
			}
			progressRev = resp.Header.Revision
		}
	}
}

// A cacher is the part of a watch cache that tracks its revision.
type cacher struct {
	mu            sync.Mutex
	revision      int64            // everything up to it was seen
	progress      int64            // the newest notification
	notifications int              // number of progress notifications
	objects       map[string]int64 // revision by key
	advanced      chan struct{}    // closed when revision grows
}

// newCacher starts from a list.
func newCacher(list kubernetes.ListResponse) *cacher {
	c := &cacher{revision: list.Revision, objects: map[string]int64{}, advanced: make(chan struct{})}
	for _, kv := range list.Kvs {
		c.objects[string(kv.Key)] = kv.ModRevision
	}
	return c
}

// apply applies a watch response. It returns an error if a progress notification overtook events.
func (c *cacher) apply(resp clientv3.WatchResponse) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if resp.IsProgressNotify() {
		if c.notifications++; resp.Header.Revision < c.progress {
			return fmt.Errorf("progress went back from %d to %d", c.progress, resp.Header.Revision)
		}
		c.progress = resp.Header.Revision
		c.advance(c.progress)
		return nil
	}

	last := int64(0)
	for _, ev := range resp.Events {
		if ev.Kv.ModRevision <= c.progress || ev.Kv.ModRevision < last {
			return fmt.Errorf("an event of revision %d after progress up to %d and an event of %d", ev.Kv.ModRevision, c.progress, last)
		}
		last = ev.Kv.ModRevision
		if c.objects[string(ev.Kv.Key)] = last; ev.Type == mvccpb.Event_DELETE {
			delete(c.objects, string(ev.Kv.Key))
		}
	}
	c.advance(last)
	return nil
}

// advance advances the cache's revision. The caller must hold mu.
func (c *cacher) advance(revision int64) {
	if revision > c.revision {
		c.revision = revision
		close(c.advanced)
		c.advanced = make(chan struct{})
	}
}

// current returns the cache's revision, and a channel that is closed when that changes.
func (c *cacher) current() (int64, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.revision, c.advanced
}

// compare compares what is cached with a list of the same revision.
func (c *cacher) compare(list kubernetes.ListResponse) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(list.Kvs) != len(c.objects) {
		return fmt.Errorf("%d objects are cached, %d listed", len(c.objects), len(list.Kvs))
	}
	for _, kv := range list.Kvs {
		if got := c.objects[string(kv.Key)]; got != kv.ModRevision {
			return fmt.Errorf("%s is cached at %d, but listed at %d", kv.Key, got, kv.ModRevision)
		}
	}
	return nil
}

// kubeRequestProgress emulates a consistent list from the cache during writes: it gets the current revision, and
// requests progress every 100 ms until the cache reaches it.
func kubeRequestProgress(k *kube) {
	const lists, writers = 20, 4
	list, err := k.Kubernetes.List(k.ctx, k.prefix, kubernetes.ListOptions{})
	k.must(err)
	cache := newCacher(list)

	ctx := clientv3.WithRequireLeader(k.ctx)
	watchCtx, stop := context.WithCancel(ctx)
	ch := k.Watch(watchCtx, k.prefix, clientv3.WithPrefix(), clientv3.WithRev(list.Revision+1), clientv3.WithPrevKV()) // without bookmarks
	var cached sync.WaitGroup
	cached.Go(func() {
		for resp := range ch {
			if err := errors.Join(resp.Err(), cache.apply(resp)); err != nil && watchCtx.Err() == nil {
				k.t.Error(err)
			}
		}
	})

	// The watch covers the first prefix, but not the second.
	for _, prefix := range []string{k.prefix, "/registry/elsewhere/"} {
		stopWriters := k.startWriters(prefix, writers)
		var longest time.Duration
		for range lists {
			began := time.Now()
			longest = max(longest, k.awaitFresh(ctx, cache, k.currentRevision(), began))
		}
		stopWriters()
		cache.mu.Lock()
		k.t.Logf("writes to %s: %d consistent lists, the longest after %v; %d progress notifications so far", prefix, lists, longest.Round(time.Millisecond), cache.notifications)
		cache.mu.Unlock()
	}

	stop()
	cached.Wait()
	if cache.notifications == 0 {
		k.t.Error("no progress notification arrived")
	}
}

// startWriters starts n clients that write under a prefix until end is called. It returns once they are writing.
func (k *kube) startWriters(prefix string, n int) (end func()) {
	var wg, started sync.WaitGroup
	stop := make(chan struct{})
	for w := range n {
		c := k.dial()
		put := func(i int) {
			if _, err := c.Put(k.ctx, fmt.Sprintf("%s%d/%d", prefix, w, i%10), "v"); err != nil {
				k.t.Error(err)
			}
		}

		started.Add(1)
		wg.Go(func() {
			put(0)
			started.Done()
			for i := 1; !k.t.Failed(); i++ {
				select {
				case <-stop:
					return
				default:
					put(i)
				}
			}
		})
	}

	started.Wait()
	return func() { close(stop); wg.Wait() }
}

// kubeBookmarks checks that idle watches get periodic progress notifications if they requested them. Other watches
// get only events.
func kubeBookmarks(k *kube) {
	before := k.currentRevision()
	ch := k.watch(before)
	plain := k.Watch(k.ctx, k.prefix, clientv3.WithPrefix(), clientv3.WithRev(before+1))
	otherPrefix := "/registry/other/"

	for n := range 3 {
		put, err := k.Put(k.ctx, otherPrefix+strconv.Itoa(n), "v")
		k.must(err)
		for progressRev := int64(0); progressRev < put.Header.Revision; {
			select {
			case resp := <-ch:
				if !resp.IsProgressNotify() || resp.Header.Revision < progressRev {
					k.t.Fatalf("%+v, want progress after %d", resp, progressRev)
				}
				progressRev = resp.Header.Revision
			case <-time.After(kubeTimeout):
				k.t.Fatalf("no progress up to %d", put.Header.Revision)
			}
		}
	}

	created := k.create("a", "v")
	if resp := <-plain; len(resp.Events) != 1 || resp.Events[0].Kv.ModRevision != created {
		k.t.Errorf("the watch without progress notifications got %+v", resp)
	}

	// Progress notifications may precede the event, but must not reach its revision.
	for {
		resp := <-ch
		if len(resp.Events) == 1 && resp.Events[0].Kv.ModRevision == created {
			break
		}
		if !resp.IsProgressNotify() || resp.Header.Revision >= created {
			k.t.Fatalf("%+v before the event of revision %d", resp, created)
		}
	}
}

// kubeSlowWatcher checks that a watcher that stops reading loses no events and blocks no other client.
func kubeSlowWatcher(k *kube) {
	const objects = 2000
	before := k.currentRevision()
	slow := k.dial().Watch(k.ctx, k.prefix, clientv3.WithPrefix(), clientv3.WithRev(before+1), clientv3.WithPrevKV())
	quick := k.watch(before)

	value := string(make([]byte, 2000))
	var wg sync.WaitGroup
	for w := range 20 {
		wg.Go(func() {
			for i := w; i < objects; i += 20 {
				if _, err := k.Put(k.ctx, k.key(i%100), value); err != nil {
					k.t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()

	k.events(quick, objects)
	for i, ev := range k.events(slow, objects) {
		if ev.Kv.ModRevision != before+int64(i)+1 || (ev.PrevKv == nil) != (ev.Kv.Version == 1) {
			k.t.Fatalf("event %d is %v of revision %d, want %d", i, ev.Type, ev.Kv.ModRevision, before+int64(i)+1)
		}
	}
}

// kubeNoLeader checks that losing the leader cancels a watch that requires one. Other watches continue afterwards.
func kubeNoLeader(k *kube) {
	survivor := (awaitLeader(k) + 1) % 3
	c := k.dial(survivor)
	before := k.currentRevision()
	opts := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(before + 1), clientv3.WithCreatedNotify()}
	strict := c.Watch(clientv3.WithRequireLeader(k.ctx), k.prefix, opts...)
	tolerant := c.Watch(k.ctx, k.prefix, opts...)
	for _, ch := range []clientv3.WatchChan{strict, tolerant} {
		if resp := <-ch; !resp.Created {
			k.t.Fatalf("%+v", resp)
		}
	}

	for i := range 3 {
		if i != survivor {
			k.sys.stopMember(i)
		}
	}

	resp, open := <-strict
	if open && !errors.Is(resp.Err(), rpctypes.ErrNoLeader) {
		k.t.Errorf("without a leader the watch got %+v, %v", resp, resp.Err())
	}
	if !open {
		k.t.Error("without a leader the watch closed with no error")
	}
	if _, err := c.KV.Get(clientv3.WithRequireLeader(k.ctx), k.prefix); !errors.Is(err, rpctypes.ErrNoLeader) {
		k.t.Errorf("a read that requires a leader: %v", err)
	}

	for i := range 3 {
		if i != survivor {
			k.sys.startMember(i)
		}
	}
	testkit.UntilNoError(k.t, kubeTimeout, "a write", func() error {
		_, err := c.Put(k.ctx, k.key("a"), "v")
		return err
	})
	if ev := <-tolerant; len(ev.Events) == 0 || string(ev.Events[0].Kv.Key) != k.key("a") {
		k.t.Errorf("the other watch got %+v", ev)
	}
}

// awaitLeader waits until a member leads.
func awaitLeader(k *kube) (leader int) {
	k.t.Helper()
	testkit.UntilNoError(k.t, kubeTimeout, "a leader", func() error {
		if leader = k.sys.leader(); leader < 0 {
			return errors.New("no leader")
		}
		return nil
	})
	return leader
}

// kubeMemberDies checks that losing any one of three endpoints causes only a short pause. Watches resume, or are
// canceled and followed by a new list, as in kube-apiserver.
func kubeMemberDies(k *kube) {
	for _, name := range []string{"leader", "follower"} {
		k.t.Run(name, func(t *testing.T) {
			k := &kube{t: t, ctx: k.ctx, sys: k.sys, prefix: k.key(name) + "/"}
			k.Client = k.dial()
			victim := awaitLeader(k)
			if name == "follower" {
				victim = (victim + 1) % 3
			}
			memberDies(k, victim)
		})
	}
}

func memberDies(k *kube, victim int) {
	r := startReflector(k)
	acked := map[string]int64{}
	write := func(n int) {
		testkit.UntilNoError(k.t, kubeTimeout, "a write", func() error {
			key := k.key(n)
			resp, err := k.Kubernetes.OptimisticPut(k.ctx, key, []byte("v"), acked[key], kubernetes.PutOptions{GetOnFailure: true})
			switch {
			case err != nil:
				return err // the write may have been applied; the next attempt finds out
			case !resp.Succeeded && resp.KV == nil:
				return fmt.Errorf("%s is gone", key)
			case !resp.Succeeded:
				acked[key] = resp.KV.ModRevision
				return fmt.Errorf("%s is at %d", key, resp.KV.ModRevision)
			}
			acked[key] = resp.Revision
			return nil
		})
	}

	for n := range 20 {
		write(n % 10)
	}

	k.sys.stopMember(victim)
	began := time.Now()
	write(0)
	first := time.Since(began)
	for n := range 40 {
		write(n % 10)
	}

	k.sys.startMember(victim)
	testkit.UntilNoError(k.t, kubeTimeout, "the member's return", func() error {
		cfg := k.sys.config(victim)
		_, err := k.Status(k.ctx, cfg.Endpoints[0])
		return err
	})
	for n := range 20 {
		write(n % 10)
	}

	lists := r.stop(k)
	k.t.Logf("the first write took %v; the reflector listed %d times", first.Round(time.Millisecond), lists)
}
