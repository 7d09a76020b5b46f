package testproc

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// KeyPrefix begins the keys of every Load.
const KeyPrefix = "k/"

// lastKey makes keys unique among all loads.
var lastKey atomic.Int64

// Writer writes a new key, and returns the revision of the write.
type Writer func(ctx context.Context, key string) (revision int64, err error)

// Put returns the usual Writer. The value of each key is its name.
func Put(client *clientv3.Client, timeout time.Duration) Writer {
	return func(ctx context.Context, key string) (int64, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		resp, err := client.Put(ctx, key, key)
		if err != nil {
			return 0, err
		}
		return resp.Header.Revision, nil
	}
}

// Write is an acknowledged write.
type Write struct {
	Key          string
	Revision     int64
	Writer       int // an index into the arguments of StartLoad
	Began, Ended time.Time
}

// Writes are in the order of their acknowledgment.
type Writes []Write

// Load writes keys, each once, and records the outcomes. A write that failed may have taken effect.
type Load struct {
	writers  []Writer
	cancel   context.CancelFunc
	running  sync.WaitGroup
	inFlight sync.RWMutex // read-locked during each write

	mu       sync.Mutex
	writes   Writes
	failures []error
}

// StartLoad calls each writer again and again, with a pause before each write. The caller must Stop it.
func StartLoad(pause time.Duration, writers ...Writer) *Load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{writers: writers, cancel: cancel}
	for i := range writers {
		l.running.Go(func() {
			for wait.For(ctx, pause) && ctx.Err() == nil {
				_ = l.Write(ctx, i) // Failures reports the error
			}
		})
	}
	return l
}

// Write makes one more write with one of the writers.
func (l *Load) Write(ctx context.Context, writer int) (err error) {
	l.inFlight.RLock()
	defer l.inFlight.RUnlock()
	w := Write{Key: fmt.Sprintf("%s%08d", KeyPrefix, lastKey.Add(1)), Writer: writer, Began: time.Now()}
	w.Revision, err = l.writers[writer](ctx, w.Key)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		w.Ended = time.Now()
		l.writes = append(l.writes, w)
	} else if ctx.Err() == nil {
		l.failures = append(l.failures, fmt.Errorf("write %s: %w", w.Key, err))
	}
	return err
}

// Stop stops the writers and waits for them.
func (l *Load) Stop() {
	l.cancel()
	l.running.Wait()
}

// Acknowledged returns the writes that have succeeded so far.
func (l *Load) Acknowledged() Writes {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.writes)
}

// Failures returns the errors of the writes that have failed so far.
func (l *Load) Failures() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.failures)
}

// Between calls f while no write is in flight.
func (l *Load) Between(f func()) {
	l.inFlight.Lock()
	defer l.inFlight.Unlock()
	f()
}

// Rewind replaces the acknowledged writes, for a cluster that has returned to an earlier state. No member
// may accept writes meanwhile.
func (l *Load) Rewind(keep func(Writes) Writes) {
	l.Between(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.writes = slices.Clone(keep(l.writes))
	})
}

// AwaitWrite waits until a write that begins after the call is acknowledged, and returns how long that took.
func (l *Load) AwaitWrite(t testing.TB, timeout time.Duration) time.Duration {
	t.Helper()
	return l.AwaitWrites(t, timeout, 1)
}

// AwaitWrites is AwaitWrite for n writes.
func (l *Load) AwaitWrites(t testing.TB, timeout time.Duration, n int) (took time.Duration) {
	t.Helper()
	before := len(l.Acknowledged())
	start := time.Now()
	testkit.UntilNoError(t, timeout, "writes", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		got := slices.DeleteFunc(slices.Clone(l.writes[before:]), func(w Write) bool { return w.Began.Before(start) })
		if len(got) < n {
			return fmt.Errorf("%d of %d have succeeded", len(got), n)
		}
		took = got[n-1].Ended.Sub(start)
		return nil
	})
	return took
}

// Revision returns the highest revision of the writes.
func (ws Writes) Revision() (highest int64) {
	for _, w := range ws {
		highest = max(highest, w.Revision)
	}
	return highest
}

// Verify fails the test unless one read shows each write at its revision, and shows that no key of any
// Load was written twice. It returns the revision of the read.
func (ws Writes) Verify(t testing.TB, what string, client *clientv3.Client, opts ...clientv3.OpOption) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	resp, err := client.Get(ctx, KeyPrefix, append(opts, clientv3.WithPrefix())...)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}

	found := make(map[string]int64, len(resp.Kvs))
	for _, kv := range resp.Kvs {
		found[string(kv.Key)] = kv.ModRevision
		if string(kv.Value) != string(kv.Key) || kv.Version != 1 || kv.CreateRevision != kv.ModRevision {
			t.Errorf("%s: got %v, but the key was written once, with its name as the value", what, kv)
		}
	}

	lost := slices.DeleteFunc(slices.Clone(ws), func(w Write) bool { return found[w.Key] == w.Revision })
	if len(lost) > 0 {
		t.Errorf("%s: at revision %d, %d of %d acknowledged writes are lost or were applied again; %s was at revision %d and is at %d",
			what, resp.Header.Revision, len(lost), len(ws), lost[0].Key, lost[0].Revision, found[lost[0].Key])
	}
	return resp.Header.Revision
}
