package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// watchSpec describes the watches during a load.
type watchSpec struct {
	Endpoints []string // connections are spread over them
	Conns     int      // clients with one connection and one stream each
	Keys      int      // watches of single keys that are written: watch n sees key n, and they start again after the last key
	Raw       bool     // the watches of Keys are read without etcd's client
	Idle      int      // watches of keys that nobody writes: in turn of a key and of a prefix
	Stalled   int      // clients that watch all keys and do not read
	Readers   int      // clients that list, watch, and request progress
}

// watchers are the watches during a load.
type watchers struct {
	*load
	clients []*clientv3.Client
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	events  atomic.Int64 // number of events within the measured time

	mu       sync.Mutex
	delays   []time.Duration // from put to event
	progress []time.Duration // from progress request to answer
}

// runWithWatches runs the load together with its watches.
func (l *load) runWithWatches(ctx context.Context) (result loadResult, err error) {
	watching, cancel := context.WithCancel(ctx)
	w := &watchers{load: l, cancel: cancel}
	defer w.close()
	if w.clients, err = l.connect(ctx, l.spec.Watch.Endpoints, l.spec.Watch.Conns); err != nil {
		return result, err
	}
	if l.spec.Op == opHold {
		return w.measureMemory(watching)
	}
	if err := w.open(watching); err != nil {
		return result, err
	}
	if result, err = l.run(ctx); err != nil {
		return result, err
	}
	w.close()
	return result, w.summarize(&result)
}

// withWatches runs fn while this process holds the watches of a load.
func (k *cluster) withWatches(ctx context.Context, spec loadSpec, fn func(context.Context) error) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	w := &watchers{load: &load{spec: spec, certs: k.certs, fail: fail}}
	watching, cancel := context.WithCancel(ctx)
	w.cancel = cancel
	defer w.close()
	if w.clients, err = w.connect(ctx, spec.Watch.Endpoints, spec.Watch.Conns); err != nil {
		return err
	}
	if err := w.open(watching); err != nil {
		return err
	}
	return orCause(ctx, fn(ctx))
}

// open creates all watches. It returns when the servers have them.
func (w *watchers) open(ctx context.Context) error {
	for n := range w.spec.Watch.Stalled {
		if err := w.stall(ctx, n); err != nil {
			return fmt.Errorf("watch without reading: %w", err)
		}
	}
	for n := range w.spec.Watch.Readers {
		if err := w.read(ctx, n); err != nil {
			return fmt.Errorf("list and watch: %w", err)
		}
	}

	var opening sync.WaitGroup
	for first, client := range w.clients {
		opening.Go(func() {
			var keys []string
			for n := first; n < w.spec.Watch.Keys; n += len(w.clients) {
				keys = append(keys, keyName(n%w.spec.Keys))
			}
			w.followKeys(ctx, client, keys)

			for n := first; n < w.spec.Watch.Idle; n += len(w.clients) {
				var options []clientv3.OpOption
				if n/len(w.clients)%2 == 1 {
					options = append(options, clientv3.WithPrefix())
				}
				w.follow(ctx, client.Watch(ctx, fmt.Sprintf("idle/%08d", n), options...))
			}
		})
	}
	opening.Wait()
	return context.Cause(ctx)
}

// followKeys watches each key through one client.
func (w *watchers) followKeys(ctx context.Context, client *clientv3.Client, keys []string) {
	if w.spec.Watch.Raw {
		if err := w.followRaw(ctx, client.ActiveConnection(), keys); err != nil {
			w.fail(fmt.Errorf("watch: %w", err))
		}
		return
	}
	for _, key := range keys {
		w.follow(ctx, client.Watch(ctx, key))
	}
}

// follow reads a watch of one key until it ends. The load fails if an event is missing or comes
// twice.
func (w *watchers) follow(ctx context.Context, events clientv3.WatchChan) {
	w.wg.Go(func() {
		delays, err := w.collect(ctx, events)
		w.finish(ctx, delays, err)
	})
}

// finish stores the delays that a reader has measured. err is why it stopped.
func (w *watchers) finish(ctx context.Context, delays []time.Duration, err error) {
	if err != nil && ctx.Err() == nil {
		w.fail(fmt.Errorf("watch: %w", err))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delays = append(w.delays, delays...)
}

func (w *watchers) collect(ctx context.Context, events clientv3.WatchChan) (delays []time.Duration, err error) {
	var version int64
	for resp := range events {
		if err := resp.Err(); err != nil {
			return delays, err
		}

		now := time.Now()
		measuring := w.measuring.Load()
		for _, e := range resp.Events {
			if version != 0 && e.Kv.Version != version+1 {
				return delays, fmt.Errorf("version %d of %s came after %d", e.Kv.Version, e.Kv.Key, version)
			}
			version = e.Kv.Version
			if !measuring {
				continue
			}

			put, err := stampOf(e.Kv.Value)
			if err != nil {
				return delays, err
			}
			delays = append(delays, now.Sub(put))
		}
		if measuring {
			w.events.Add(int64(len(resp.Events)))
		}
	}

	if ctx.Err() == nil {
		err = errors.New("ended by the server")
	}
	return delays, err
}

// close ends the watches and waits for their readers.
func (w *watchers) close() {
	w.cancel()
	w.wg.Wait()
	closeAll(w.clients)
	w.clients = nil
}

// summarize adds the results of the watches. Call it after close.
func (w *watchers) summarize(result *loadResult) error {
	result.Events = int(w.events.Load())
	if w.spec.Watch.Keys > 0 {
		if len(w.delays) == 0 {
			return errors.New("no event came within the measured time; use a longer -duration")
		}
		slices.Sort(w.delays)
		result.EventP50 = millis(percentile(w.delays, 0.50))
		result.EventP99 = millis(percentile(w.delays, 0.99))
	}
	if w.spec.Watch.Readers > 0 {
		if len(w.progress) == 0 {
			return errors.New("no request of progress was answered within the measured time; use a longer -duration")
		}
		slices.Sort(w.progress)
		result.Progress = millis(percentile(w.progress, 0.99))
	}
	return nil
}

// stampLen is the length of the time stamp at the start of a value, in bytes.
const stampLen = 16

// stamped returns the value with the present time at its start.
func stamped(value string) string {
	return fmt.Sprintf("%0*x", stampLen, time.Now().UnixNano()) + value[min(stampLen, len(value)):]
}

// stampOf returns the time when a value was put.
func stampOf(value []byte) (time.Time, error) {
	n, err := strconv.ParseInt(string(value[:min(stampLen, len(value))]), 16, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("the value of an event has no stamp: %w", err)
	}
	return time.Unix(0, n), nil
}
