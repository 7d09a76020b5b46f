package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// The behaviour of kube-apiserver: the size of its list pages, and the time between progress
// requests while somebody waits for a consistent read. resources is the number of ranges into
// which the keys are split. Each range is listed and watched by its share of the readers, as
// with several API servers.
const (
	listPage         = 500
	progressInterval = 100 * time.Millisecond
	resources        = 10
)

// reader is one client that lists and watches a part of the keys.
type reader struct {
	*watchers
	number   int
	watcher  clientv3.Watcher // with a separate stream
	from, to string

	mu          sync.Mutex
	requestedAt time.Time // time of the oldest progress request without an answer; zero: none
}

// read starts a reader once it has listed its part.
func (w *watchers) read(ctx context.Context, n int) error {
	client := w.clients[n%len(w.clients)]
	part := n % resources
	r := &reader{
		watchers: w, number: n, watcher: clientv3.NewWatcher(client),
		from: keyName(part * w.spec.Keys / resources), to: keyName((part + 1) * w.spec.Keys / resources),
	}
	rev, err := r.list(ctx, client)
	if err != nil {
		return err
	}
	events := r.watcher.Watch(ctx, r.from, clientv3.WithRange(r.to), clientv3.WithRev(rev+1),
		clientv3.WithPrevKV(), clientv3.WithProgressNotify())
	w.wg.Go(func() { r.run(ctx, events, rev) })
	return nil
}

// list reads the part in pages. It returns the revision at which it has read all of them.
func (r *reader) list(ctx context.Context, client *clientv3.Client) (rev int64, err error) {
	for from := r.from; ; {
		once, cancel := context.WithTimeout(ctx, opTimeout)
		page, err := client.Get(once, from, clientv3.WithRange(r.to), clientv3.WithLimit(listPage), clientv3.WithRev(rev))
		cancel()
		if err != nil {
			return 0, err
		}
		if rev == 0 {
			rev = page.Header.Revision
		}
		if !page.More {
			return rev, nil
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

// run reads events and answers, and requests progress meanwhile.
func (r *reader) run(ctx context.Context, events clientv3.WatchChan, rev int64) {
	var asking sync.WaitGroup
	ctx, stop := context.WithCancel(ctx)
	asking.Go(func() { r.requestProgress(ctx) })
	answers, err := r.collect(events, rev)
	if ctx.Err() == nil {
		r.fail(fmt.Errorf("list and watch: %w", err))
	}
	stop()
	asking.Wait()
	_ = r.watcher.Close() // the error only says that ctx is done
	if late := time.Since(r.requestedAt); !r.requestedAt.IsZero() && late > progressInterval {
		answers = append(answers, late)
	}
	r.watchers.mu.Lock()
	defer r.watchers.mu.Unlock()
	r.progress = append(r.progress, answers...)
}

// collect reads until the watch ends. It returns an error if progress or an event comes with an
// older revision than before.
func (r *reader) collect(events clientv3.WatchChan, rev int64) (answers []time.Duration, err error) {
	for resp := range events {
		if err := resp.Err(); err != nil {
			return answers, err
		}

		measuring := r.measuring.Load()
		if resp.IsProgressNotify() {
			if resp.Header.Revision < rev {
				return answers, fmt.Errorf("progress up to revision %d came after revision %d", resp.Header.Revision, rev)
			}
			rev = resp.Header.Revision
			if waited, ok := r.progressLatency(); ok && measuring {
				answers = append(answers, waited)
			}
			continue
		}

		for _, e := range resp.Events {
			if e.Kv.ModRevision <= rev {
				return answers, fmt.Errorf("an event of revision %d came after revision %d", e.Kv.ModRevision, rev)
			}
			rev = e.Kv.ModRevision
		}
		if measuring {
			r.events.Add(int64(len(resp.Events)))
		}
	}
	return answers, errors.New("ended by the server")
}

// requestProgress requests progress again and again, even while there is no answer: etcd gives
// none while a watch has to catch up.
func (r *reader) requestProgress(ctx context.Context) {
	delay := progressInterval * time.Duration(r.number) / time.Duration(r.spec.Watch.Readers) // not all readers at once
	for pause(ctx, delay) == nil {
		r.mu.Lock()
		if r.requestedAt.IsZero() {
			r.requestedAt = time.Now()
		}
		r.mu.Unlock()
		if err := r.watcher.RequestProgress(ctx); err != nil && ctx.Err() == nil {
			r.fail(fmt.Errorf("request progress: %w", err))
		}
		delay = progressInterval
	}
}

// progressLatency returns how long an answer took. It returns false if there was no request.
func (r *reader) progressLatency() (time.Duration, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	since := r.requestedAt
	r.requestedAt = time.Time{}
	return time.Since(since), !since.IsZero()
}

// stall creates a watch of all keys whose client reads the first answer and nothing else. Flow
// control lets the server send 64 KiB.
func (w *watchers) stall(ctx context.Context, n int) error {
	endpoint := w.spec.Watch.Endpoints[n%len(w.spec.Watch.Endpoints)]
	conn, err := grpc.NewClient(endpoint, w.certs.dialOption(), grpc.WithStaticStreamWindowSize(64<<10))
	if err != nil {
		return err
	}
	w.wg.Go(func() {
		<-ctx.Done()
		conn.Close()
	})

	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}
	err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(keyName(0)), RangeEnd: []byte(keyName(w.spec.Keys)),
	}}})
	if err != nil {
		return err
	}

	_, err = stream.Recv()
	return err
}
