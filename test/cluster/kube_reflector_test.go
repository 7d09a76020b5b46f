package cluster_test

import (
	"context"
	"errors"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A reflector lists, watches, and lists again when the watch has ended, as
// kube-apiserver's do.
type reflector struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	lists  int

	mu    sync.Mutex
	cache *cacher // of the newest list
}

// startReflector reflects the case's keys, with a client of its own.
func startReflector(k *kube) *reflector {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(k.ctx))
	r := &reflector{cancel: cancel}
	c := k.dial()
	r.wg.Go(func() {
		for ctx.Err() == nil {
			if err := r.listAndWatch(ctx, k, c); err != nil && ctx.Err() == nil {
				k.t.Logf("the reflector lists again: %v", err)
			}
		}
	})
	k.t.Cleanup(func() { cancel(); r.wg.Wait() })
	return r
}

// errInconsistentWatch means that a watch delivered inconsistent data.
var errInconsistentWatch = errors.New("a watch delivered inconsistent data")

// listAndWatch lists into a new cache, and applies watch events to it until the watch fails.
func (r *reflector) listAndWatch(ctx context.Context, k *kube, c *kubernetes.Client) error {
	listCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
	list, err := c.Kubernetes.List(listCtx, k.prefix, kubernetes.ListOptions{})
	cancel()
	if err != nil {
		return err
	}

	cache := newCacher(list)
	r.mu.Lock()
	r.cache = cache
	r.lists++
	r.mu.Unlock()

	ctx, cancel = context.WithCancel(ctx)
	defer cancel()
	for resp := range c.Watch(ctx, k.prefix, clientv3.WithPrefix(), clientv3.WithRev(list.Revision+1), clientv3.WithPrevKV(), clientv3.WithProgressNotify()) {
		if err := resp.Err(); err != nil {
			return err
		}
		if err := cache.apply(resp); err != nil {
			k.t.Error(errors.Join(errInconsistentWatch, err))
			return err
		}
	}
	return errors.New("the watch has ended")
}

// stop stops the reflector once it has caught up, and returns how often it listed. Its cache must equal the
// server's list.
func (r *reflector) stop(k *kube) (lists int) {
	k.t.Helper()
	list, err := k.Kubernetes.List(k.ctx, k.prefix, kubernetes.ListOptions{})
	k.must(err)
	testkit.UntilNoError(k.t, kubeTimeout, "the reflector to catch up", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.cache == nil {
			return errors.New("the reflector has no cache yet")
		}
		return r.cache.compare(list)
	})
	r.cancel()
	r.wg.Wait()
	return r.lists
}

// awaitFresh asks for progress until the cache has a revision, and returns how
// long that took since began.
func (k *kube) awaitFresh(ctx context.Context, cache *cacher, want int64, began time.Time) time.Duration {
	k.t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	timeout := time.After(kubeTimeout) // kube-apiserver waits 3 s, but a busy machine can stall for that long
	for {
		revision, advanced := cache.current()
		if revision >= want {
			return time.Since(began)
		}
		select {
		case <-advanced:
		case <-tick.C:
			k.must(k.RequestProgress(ctx))
		case <-timeout:
			k.t.Fatalf("the cache is at revision %d, want %d; waited %v", revision, want, time.Since(began))
		}
	}
}
