package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// eventTTL is how long an event exists. It is an hour by default: here events shall end during
// the load.
const eventTTL = time.Minute

// leaseShare is the part of eventTTL for which an API server uses one lease for all new events.
const leaseShare = 20

// requestTimeout bounds one attempt, as kubelet does for the renewal of a lease.
const requestTimeout = 10 * time.Second

// retryDelay is the pause after an error. Clients of API servers try again.
const retryDelay = 10 * time.Millisecond

// relistDelay is the pause after a list that failed, as in an API server.
const relistDelay = time.Second

// apiServer does what one API server does to the store.
type apiServer struct {
	*kubeLoad
	resources []string      // with a watch cache
	caches    []*watchCache // of these resources
	clients   []*clientv3.Client
	cancel    context.CancelFunc
	wg        sync.WaitGroup

	mu      sync.Mutex
	lease   clientv3.LeaseID // for new events
	renewAt time.Time        // then they get another lease
}

// startServer connects to all members, and returns when all watch caches are filled.
func (l *kubeLoad) startServer(ctx context.Context) (*apiServer, error) {
	s := &apiServer{kubeLoad: l}
	ctx, s.cancel = context.WithCancel(ctx)
	for range l.recorded.Connections {
		client, err := clientv3.New(l.clientConfig())
		if err != nil {
			s.close()
			return nil, err
		}
		s.clients = append(s.clients, client)
	}

	for _, row := range l.recorded.Causes[causeStart] {
		if row.Request == reqWatch {
			s.resources = append(s.resources, row.Resources...)
		}
	}
	slices.Sort(s.resources)
	s.resources = slices.Compact(s.resources)

	errs := make([]error, len(s.resources))
	var filling sync.WaitGroup
	for i, resource := range s.resources {
		c := &watchCache{apiServer: s, client: s.clients[i], prefix: registry + resource + "/", readerWaiting: make(chan struct{}, 1)}
		s.caches = append(s.caches, c)
		filling.Go(func() { errs[i] = c.start(ctx) })
	}
	filling.Wait()
	if err := errors.Join(errs...); err != nil {
		s.close()
		return nil, fmt.Errorf("fill the watch caches of an API server: %w", err)
	}
	return s, nil
}

func (l *kubeLoad) clientConfig() clientv3.Config {
	config := clientv3.Config{
		DialTimeout: 20 * time.Second, DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second, Logger: zap.NewNop(),
	}
	for _, m := range l.cluster.members[:members] {
		config.Endpoints = append(config.Endpoints, l.cluster.certs.scheme()+m.client)
	}
	if l.cluster.certs != nil {
		config.TLS = l.cluster.certs.tls
	}
	return config
}

func (s *apiServer) close() {
	s.cancel()
	s.wg.Wait()
	closeAll(s.clients)
}

// client returns the one for requests about a resource. Watches have others.
func (s *apiServer) client(resource string) *clientv3.Client {
	n, _ := slices.BinarySearch(s.resources, resource)
	return s.clients[(len(s.resources)+n)%len(s.clients)]
}

// start fills the watch cache, and follows the resource from there on.
func (c *watchCache) start(ctx context.Context) error {
	if err := c.fill(ctx); err != nil {
		return err
	}
	if c.prefix == registry+"pods/" { // somebody always waits for a list of pods in its newest state
		c.addReaders(1)
	}
	c.wg.Go(func() { c.listAndWatch(ctx) })
	c.wg.Go(func() { c.requestProgress(ctx) })
	return nil
}

// watchCache is the copy of one resource in an API server; here it has only its revision.
type watchCache struct {
	*apiServer
	client        *clientv3.Client
	prefix        string
	rev           int64
	readerWaiting chan struct{} // receives a signal when a reader begins to wait

	mu          sync.Mutex
	requestedAt time.Time     // time of the oldest progress request without an answer; zero: none
	readers     int           // that wait for a revision
	reached     int64         // rev, as readers see it
	advanced    chan struct{} // closed when reached changes; nil: nobody waits for that
}

// listAndWatch follows the resource until ctx ends. If a watch ends, another one continues after its last
// event.
func (c *watchCache) listAndWatch(ctx context.Context) {
	for {
		err := c.follow(c.watch(ctx))
		if errors.Is(err, rpctypes.ErrCompacted) {
			err = c.fill(ctx) // the history since the last event is gone
		}
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errWrongEvent) {
			c.fail(fmt.Errorf("watch of %s: %w", c.prefix, err))
			return
		}
		c.tally.fail(kindWatch, time.Now())
		if err != nil && pause(ctx, relistDelay) != nil {
			return
		}
	}
}

// fill lists the objects until that succeeds.
func (c *watchCache) fill(ctx context.Context) error {
	for began := time.Now(); ; {
		err := c.list(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if time.Since(began) > readyTimeout {
			return fmt.Errorf("list %s: %w", c.prefix, err)
		}
		c.tally.fail(kindWatch, time.Now())
		if err := pause(ctx, relistDelay); err != nil {
			return err
		}
	}
}

// list reads all objects, and stores the revision at which it has read them.
func (c *watchCache) list(ctx context.Context) error {
	c.rev = 0
	for from := c.prefix; ; {
		page, err := c.client.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(c.prefix)), clientv3.WithLimit(cachePage), clientv3.WithRev(c.rev))
		if err != nil {
			return err
		}
		c.rev = cmp.Or(c.rev, page.Header.Revision)
		if !page.More {
			c.advance()
			return nil
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

func (c *watchCache) watch(ctx context.Context) clientv3.WatchChan {
	options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(c.rev + 1), clientv3.WithProgressNotify()}
	if !c.cacheReads { // the feature gate WatchFromStorageWithoutPrevKV
		options = append(options, clientv3.WithPrevKV())
	}
	return c.client.Watch(clientv3.WithRequireLeader(ctx), c.prefix, options...)
}

// errWrongEvent: a watch sent an event that cannot follow the one before, or is not of this load.
var errWrongEvent = errors.New("wrong event")

// follow reads events until the watch ends. Errors: errWrongEvent, and why the watch ended.
func (c *watchCache) follow(events clientv3.WatchChan) error {
	for resp := range events {
		if err := resp.Err(); err != nil {
			return err
		}

		now := time.Now()
		if resp.IsProgressNotify() {
			if resp.Header.Revision < c.rev {
				return fmt.Errorf("%w: progress up to revision %d came after revision %d", errWrongEvent, resp.Header.Revision, c.rev)
			}
			c.rev = resp.Header.Revision

			c.mu.Lock()
			if !c.requestedAt.IsZero() {
				c.tally.add(kindProgress, c.requestedAt, now)
			}
			c.requestedAt = time.Time{}
			c.mu.Unlock()
		}

		for _, e := range resp.Events {
			if e.Kv.ModRevision <= c.rev {
				return fmt.Errorf("%w: an event of revision %d came after revision %d", errWrongEvent, e.Kv.ModRevision, c.rev)
			}
			c.rev = e.Kv.ModRevision
			if e.Type == clientv3.EventTypeDelete {
				continue
			}

			put, err := stampOf(e.Kv.Value)
			if err != nil {
				return fmt.Errorf("%w: %w", errWrongEvent, err)
			}
			c.tally.add(kindWatch, put, now)
		}

		c.advance()
	}
	return errors.New("ended by the server")
}

// requestProgress sends progress requests while a reader waits, even while there is no response. As in
// kube-apiserver's ConditionalProgressRequester, they are at least progressInterval apart.
func (c *watchCache) requestProgress(ctx context.Context) {
	for pause(ctx, progressInterval) == nil && c.awaitReader(ctx) {
		c.mu.Lock()
		if c.requestedAt.IsZero() {
			c.requestedAt = time.Now()
		}
		c.mu.Unlock()
		if err := c.client.RequestProgress(clientv3.WithRequireLeader(ctx)); err != nil && ctx.Err() == nil {
			c.fail(fmt.Errorf("request progress: %w", err))
		}
	}
}

// eventLease returns the lease for an event that is created now.
func (s *apiServer) eventLease(ctx context.Context) (clientv3.LeaseID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.renewAt) {
		share := eventTTL / leaseShare
		granted, err := s.client("events").Grant(ctx, int64((eventTTL + share).Seconds()))
		if err != nil {
			return 0, err
		}
		s.lease = granted.ID
		s.renewAt = time.Now().Add(share)
	}
	return s.lease, nil
}
