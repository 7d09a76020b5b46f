package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	pageSize      = 256         // keys in one read
	maxBatchBytes = 512 << 10   // of copied keys in one transaction: a third of the default request limit
	writeTimeout  = time.Minute // after which the watch is closed, and its pending events are dropped
	retryDelay    = time.Second
	saveInterval  = time.Second      // minimum time between updates of the state file
	countInterval = 30 * time.Second // between lines with the number of writes, as in etcdctl
)

// Options configure a mirror.
type Options struct {
	Source, Dest       client.Options
	Prefix, DestPrefix string // DestPrefix replaces Prefix in each key
	Revision           int64  // the first revision to mirror; 0 or 1 copies all keys first
	Prune              bool   // also delete keys under DestPrefix that the source never had
	StateFile          string // optional
	MaxTxnOps          int    // 0: no limit
	Stderr             io.Writer
	Count              func(writes int64) // called every countInterval
}

// Run mirrors until a permanent error occurs, and retries while either cluster is unavailable. If
// ctx is canceled, the error wraps source.ErrStopped and names the revision to resume from.
func Run(ctx context.Context, o Options) error {
	m := &mirror{prefix: o.Prefix, destPrefix: o.DestPrefix, maxOps: o.MaxTxnOps, stderr: o.Stderr, known: map[string]keyRecord{}, prune: o.Prune}
	if err := m.loadState(o.StateFile); err != nil {
		return client.ConfigErrorf("%w", err)
	}
	if o.Revision > 1 {
		m.copyRev = o.Revision - 1
		m.next = o.Revision
		m.resuming = true
	}

	from := &source.Cluster{Options: o.Source}
	to := &source.Cluster{Options: o.Dest, Name: "destination", FlagPrefix: "--dest-"}
	return source.Connect(ctx, from, to, func(source, dest *clientv3.Client) error {
		m.source = source
		m.dest = dest

		ctx, cancel := context.WithCancel(ctx)
		var counting sync.WaitGroup
		defer counting.Wait()
		defer cancel()
		counting.Go(func() {
			for range wait.Every(ctx, countInterval) {
				o.Count(m.written.Load())
			}
		})

		err := m.run(ctx)
		return errors.Join(err, m.saveState())
	})
}

// mirror keeps the keys of one cluster equal to those of another. After an error it repeats the
// write, which changes nothing if the first one succeeded.
type mirror struct {
	source, dest       *clientv3.Client
	prefix, destPrefix string
	maxOps             int // of a transaction; 0: no limit
	stderr             io.Writer
	written            atomic.Int64
	prune              bool  // the destination's keys still have to be added to known
	destRev            int64 // the latest revision in a response of the destination

	// next is the first revision whose changes may be missing at the destination.
	next int64
	// known are the keys that are at the destination because the source had them. No other key
	// is ever deleted.
	known  map[string]keyRecord
	digest uint64 // sum of the hashes in known

	id        client.Identity // of the source; zero before the first connection
	previous  *state          // of the previous run; nil if there is none, and after the first copy
	stateFile string
	savedAt   time.Time

	// The progress of the full copy that precedes watching. It is repeated after a compaction.
	copied   bool
	pass     int    // counts the copies
	copyRev  int64  // the revision that is copied; 0: the current one
	cursor   string // the first key that is not copied yet
	resuming bool   // a previous run has copied everything before next
}

// run mirrors until ctx is canceled or a permanent error occurs.
func (m *mirror) run(ctx context.Context) error {
	warned := false
	for {
		before := m.written.Load()
		err := m.advance(ctx)
		warned = warned && before == m.written.Load() // warn once per outage: any progress resets it
		switch {
		case ctx.Err() != nil:
			return m.withResumeHint(source.ErrStopped)
		case errors.As(err, new(fatalError)): // continuing with --rev would be wrong
			return err
		case errors.Is(err, rpctypes.ErrCompacted) && m.resuming:
			return fmt.Errorf("%w: --rev %d is too old to resume from; without --rev all keys are copied, but keys deleted since then remain at the destination", err, m.next)
		case errors.Is(err, rpctypes.ErrCompacted):
			fmt.Fprintln(m.stderr, "The source was compacted: scanning all its keys for changes")
			m.copied = false
			m.copyRev = 0
			m.cursor = ""
			continue
		case !client.IsUnavailable(err):
			return m.withResumeHint(err)
		case !warned:
			fmt.Fprintf(m.stderr, "Warning: %v; retrying\n", err)
			warned = true
		}

		wait.For(ctx, retryDelay)
	}
}

func (m *mirror) withResumeHint(err error) error {
	if !m.copied {
		return fmt.Errorf("%w before all keys were copied: run the command again", err)
	}
	return fmt.Errorf("%w; resume with --rev %d", err, m.next)
}

// advance resumes where the previous call stopped. It always returns an error.
func (m *mirror) advance(ctx context.Context) error {
	return source.WithWatch(ctx, m.source, m.prefix, func(ctx context.Context, w *source.Watch) error {
		if err := m.verify(ctx); err != nil {
			return err
		}
		if !m.copied {
			if err := m.copyAll(ctx); err != nil {
				return err
			}
			if err := m.saveState(); err != nil {
				return err
			}
		}
		return m.watch(ctx, w)
	})
}

// copyAll brings the destination to one revision of the source.
func (m *mirror) copyAll(ctx context.Context) error {
	if m.prune {
		if err := m.loadDestKeys(ctx); err != nil {
			return err
		}
	}

	progress := term.NewProgress(m.stderr, "copying")
	progress.Unit = func(n int64) string { return strconv.FormatInt(n, 10) }
	defer progress.Done()

	copied := int64(0)
	if m.cursor == "" {
		m.pass++
		m.cursor = max(m.prefix, "\x00")
	}
	for more := true; more; {
		page, err := m.source.Get(ctx, m.cursor, clientv3.WithRange(clientv3.GetPrefixRangeEnd(m.prefix)), clientv3.WithLimit(pageSize), clientv3.WithRev(m.copyRev))
		if err != nil {
			return err
		}
		if m.copyRev == 0 {
			m.copyRev = page.Header.Revision
		}

		var b batch
		for _, kv := range page.Kvs {
			m.markPending(kv.Key)
			if kv.ModRevision >= m.next { // older versions are already at the destination
				if err := m.add(ctx, &b, clientv3.OpPut(m.destKey(kv.Key), string(kv.Value)), maxBatchBytes); err != nil {
					return err
				}
			}
		}
		if err := m.write(ctx, &b); err != nil {
			return err
		}

		for _, kv := range page.Kvs {
			m.remember(kv)
		}
		copied += int64(len(page.Kvs))
		progress.Update(copied, copied-int64(len(page.Kvs))+page.Count)
		if more = page.More; more {
			m.cursor = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		}
	}

	if err := m.deleteStale(ctx); err != nil {
		return err
	}
	if len(m.known) == 0 && m.pass == 1 {
		fmt.Fprintf(m.stderr, "The source has no keys with the prefix %q yet: waiting for changes\n", m.prefix)
	}

	m.copied = true
	m.resuming = false
	m.next = m.copyRev + 1
	m.previous = nil
	return nil
}

// loadDestKeys treats the destination's keys as those of an earlier copy, so that the next copy
// deletes the ones that the source does not have.
func (m *mirror) loadDestKeys(ctx context.Context) error {
	from := max(m.destPrefix, "\x00")
	for more := true; more; {
		page, err := m.dest.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(m.destPrefix)), clientv3.WithLimit(pageSize), clientv3.WithKeysOnly())
		if err != nil {
			return fmt.Errorf("destination: %w", err)
		}
		for _, kv := range page.Kvs {
			m.markPending([]byte(m.prefix + string(kv.Key[len(m.destPrefix):])))
			from = string(kv.Key) + "\x00"
		}
		more = page.More
	}
	m.prune = false
	return nil
}

// deleteStale deletes the keys that an earlier copy saw, but the current one did not.
func (m *mirror) deleteStale(ctx context.Context) error {
	var b batch
	for key, seen := range m.known {
		if seen.pass == m.pass {
			continue
		}
		if err := m.add(ctx, &b, clientv3.OpDelete(m.destKey([]byte(key))), maxBatchBytes); err != nil {
			return err
		}
	}
	if err := m.write(ctx, &b); err != nil {
		return err
	}

	for key, seen := range m.known {
		if seen.pass != m.pass {
			m.forget(key)
		}
	}
	return nil
}

// watch writes each change, one transaction for each revision if it fits.
func (m *mirror) watch(ctx context.Context, w *source.Watch) error {
	return w.Each(ctx, m.next, func(resp *pb.WatchResponse) error {
		if len(resp.Events) == 0 {
			m.next = max(m.next, resp.GetHeader().GetRevision()+1)
		}

		// A response may contain several revisions.
		for events := resp.Events; len(events) > 0; {
			rev := events[0].Kv.ModRevision
			n := slices.IndexFunc(events, func(ev *clientv3.Event) bool { return ev.Kv.ModRevision != rev })
			if n < 0 {
				n = len(events)
			}
			if err := m.applyRevision(ctx, events[:n]); err != nil {
				return err
			}
			m.next = rev + 1
			events = events[n:]
		}

		if time.Since(m.savedAt) < saveInterval {
			return nil
		}
		return m.saveState()
	})
}

func (m *mirror) applyRevision(ctx context.Context, events []*clientv3.Event) error {
	var b batch
	for _, ev := range events {
		op := clientv3.OpDelete(m.destKey(ev.Kv.Key))
		if ev.Type == clientv3.EventTypePut {
			op = clientv3.OpPut(m.destKey(ev.Kv.Key), string(ev.Kv.Value))
			m.markPending(ev.Kv.Key)
		}
		if err := m.add(ctx, &b, op, 0); err != nil {
			return err
		}
	}
	if err := m.write(ctx, &b); err != nil {
		return err
	}

	for _, ev := range events {
		if ev.Type == clientv3.EventTypeDelete {
			m.forget(string(ev.Kv.Key))
		} else {
			m.remember(ev.Kv)
		}
	}
	return nil
}

// destKey maps a source key to the destination.
func (m *mirror) destKey(key []byte) string { return m.destPrefix + string(key[len(m.prefix):]) }

// batch is a transaction that is being filled.
type batch struct {
	ops  []clientv3.Op
	size int
}

// add appends op to the batch, and flushes the batch first if it is full. maxBytes is 0 for no
// limit.
func (m *mirror) add(ctx context.Context, b *batch, op clientv3.Op, maxBytes int) error {
	size := 2*len(op.KeyBytes()) + len(op.ValueBytes()) // the transaction has the key twice
	exceedsBytes := maxBytes > 0 && b.size+size > maxBytes
	full := len(b.ops) == m.maxOps || exceedsBytes
	if len(b.ops) > 0 && full {
		if err := m.write(ctx, b); err != nil {
			return err
		}
	}
	b.ops = append(b.ops, op)
	b.size += size
	return nil
}

// write flushes the batch. The transaction requires that its keys are unchanged since destRev, so a
// write that timed out and arrives after the next one has no effect. If the condition fails, write
// retries, so it overwrites changes by other clients.
func (m *mirror) write(ctx context.Context, b *batch) error {
	if len(b.ops) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	for done := false; !done; {
		var unchanged []clientv3.Cmp
		for _, op := range b.ops {
			unchanged = append(unchanged, clientv3.Compare(clientv3.ModRevision(string(op.KeyBytes())), "<", m.destRev+1))
		}
		resp, err := m.dest.Txn(ctx).If(unchanged...).Then(b.ops...).Commit()
		if err != nil {
			return fmt.Errorf("destination: %w", err)
		}
		if resp.Header.Revision < m.destRev {
			return m.destinationRewound(resp.Header.Revision)
		}

		m.destRev = resp.Header.Revision
		done = resp.Succeeded
	}

	m.written.Add(int64(len(b.ops)))
	*b = batch{}
	return nil
}
