package main

import (
	"context"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// cacheTimeout is how long a get waits for the watch cache: blockTimeout in kube-apiserver.
const cacheTimeout = 3 * time.Second

// get reads one object. From 1.38 on, kube-apiserver reads only the current revision, from a key that
// does not exist, and waits until its watch cache has reached it (the feature gate ConsistentGetFromCache;
// CacheDelegator.Get in k8s.io/apiserver). It reads the object from the store if that takes too long.
func (s *apiServer) get(ctx context.Context, resource, key string) error {
	client := s.client(resource)
	if c := s.cacheOf(resource); s.cacheReads && c != nil {
		resp, err := client.Get(ctx, registry+resource, clientv3.WithLimit(1))
		if err != nil || c.awaitRevision(ctx, resp.Header.Revision) {
			return err
		}
	}
	_, err := client.Get(ctx, key, clientv3.WithLimit(1))
	return err
}

// cacheOf returns the watch cache of a resource, or nil if it has none.
func (s *apiServer) cacheOf(resource string) *watchCache {
	if i, found := slices.BinarySearch(s.resources, resource); found {
		return s.caches[i]
	}
	return nil
}

// awaitRevision reports whether the cache reaches a revision within cacheTimeout.
func (c *watchCache) awaitRevision(ctx context.Context, rev int64) bool {
	reached, advanced := c.progress()
	if reached >= rev {
		return true
	}
	c.addReaders(1)
	defer c.addReaders(-1)
	ctx, cancel := context.WithTimeout(ctx, cacheTimeout)
	defer cancel()
	for ; reached < rev; reached, advanced = c.progress() {
		select {
		case <-advanced:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// progress returns the revision of the cache, and a channel that is closed at the next one.
func (c *watchCache) progress() (int64, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.advanced == nil {
		c.advanced = make(chan struct{})
	}
	return c.reached, c.advanced
}

// advance shows c.rev to the readers.
func (c *watchCache) advance() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reached = c.rev
	if c.advanced != nil {
		close(c.advanced)
		c.advanced = nil
	}
}

// addReaders changes the number of waiting readers.
func (c *watchCache) addReaders(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readers += n
	if n > 0 {
		wait.Signal(c.readerWaiting)
	}
}

// awaitReader blocks until a reader waits. It returns false if ctx is done first.
func (c *watchCache) awaitReader(ctx context.Context) bool {
	for {
		c.mu.Lock()
		readers := c.readers
		c.mu.Unlock()
		if readers > 0 {
			return true
		}
		select {
		case <-c.readerWaiting:
		case <-ctx.Done():
			return false
		}
	}
}
