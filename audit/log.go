package audit

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// batchDelay is how long the writer waits for more records. Waking it for each one would cost more than
	// writing the record.
	batchDelay = 10 * time.Millisecond
	// writeChunkBytes is about how many bytes are written at once.
	writeChunkBytes = 64 << 10
	// writeRetryDelay is the pause after a write that failed.
	writeRetryDelay = 500 * time.Millisecond
	// DefaultAnchorEvery is the usual pause between two anchors.
	DefaultAnchorEvery = time.Minute
)

// Options configure a Log.
type Options struct {
	// Output is a file, - for the standard output, or syslog. Rotation applies to files.
	Output   string
	Rotation logging.Rotation
	Level    Level
	// FailClosed makes Admit refuse requests that could not be recorded. Without it, records that do not fit
	// into the queue are dropped, and the log records how many.
	FailClosed bool
	// Member is this member's id. Version is this program's version; the first record
	// contains it.
	Member  uint64
	Version string
	// Restarted says that the member has run before. If the log is new, its first record then notes that it
	// lacks the earlier requests.
	Restarted bool
	// Interrupted says that the member has run without this log since its last record. Open records that durably.
	Interrupted bool
	// Anchored is the newest record of this member that the cluster has stored, zero for
	// none. Anchor stores another one in the cluster, and may block until ctx is done.
	Anchored Head
	Anchor   func(ctx context.Context, h Head) error
	// AnchorEvery is the pause between two anchors, 0 for DefaultAnchorEvery.
	AnchorEvery time.Duration
	Log         zerolog.Logger
}

// Log writes records, from Open to Close. All methods but Stats do nothing on a nil Log. All are
// safe for concurrent use.
type Log struct {
	level      Level
	failClosed bool
	queue      *queue
	sink       sink
	log        zerolog.Logger

	output    string        // the value of Options.Output
	files     *logging.File // nil: the output keeps nothing that could be read
	searchSem chan struct{} // semaphore: one search runs at a time

	// Only the writer's goroutine uses these.
	chain   chain
	records []Record
	line    []byte
	failed  bool // whether the last write failed

	written  atomic.Uint64 // records
	failures atomic.Uint64 // writes
	head     atomic.Pointer[Head]
	anchors  anchorer

	stop      chan struct{} // closed by Close
	writer    sync.WaitGroup
	closeOnce sync.Once
}

// Open continues the log in an output, or starts a new one. Its error names --audit-log.
func Open(o Options) (*Log, error) {
	s, logEnd, err := openSink(o)
	if err != nil {
		return nil, fmt.Errorf("--audit-log %q: %w", o.Output, err)
	}

	l := &Log{
		level: o.Level, failClosed: o.FailClosed, queue: newQueue(), sink: &timeoutSink{sink: s, timeout: stallTimeout}, log: o.Log,
		chain: chain{Head: logEnd.Head, member: fmt.Sprintf("%x", o.Member)}, stop: make(chan struct{}),
		output: o.Output, searchSem: make(chan struct{}, 1),
	}
	if f, ok := s.(*fileSink); ok {
		l.files = f.File
	}

	if o.Anchored.Seq > logEnd.Seq {
		l.chain.Head = o.Anchored
		if logEnd.isFile {
			o.Log.Warn().Uint64("last", logEnd.Seq).Uint64("remembered", o.Anchored.Seq).
				Msg("the audit log ends before the record anchored in the cluster: it was truncated, or is a new file; continuing after the anchored record")
		}
	}
	if logEnd.torn {
		l.line = append(l.line, '\n')
		o.Log.Warn().Msg("the last line of the audit log is incomplete, probably after a crash; continuing on a new line")
	}

	facts := []Fact{{"version", o.Version}, {"level", o.Level.String()}, {"fail_closed", o.FailClosed}}
	beginsLate := o.Restarted && l.chain.Seq == 0
	if beginsLate || o.Interrupted {
		facts = append(facts, Fact{"late", true})
	}
	l.line = l.chain.event(l.line, time.Now(), eventStart, facts...)
	l.head.Store(&o.Anchored)
	if err := l.flush(1); err != nil {
		_ = s.Close() // nothing of ours is in it
		return nil, fmt.Errorf("--audit-log %q: %w", o.Output, err)
	}

	if o.Interrupted {
		if err := l.sink.Sync(); err != nil {
			o.Log.Warn().Err(err).Msg("cannot sync the audit log")
		}
	}

	l.anchors.start(l, o)
	l.writer.Go(l.writeLoop)
	return l, nil
}

// Records reports whether the log records requests of a level.
func (l *Log) Records(at Level) bool { return l != nil && l.level >= at }

// Admit must be called before a request is executed that will be recorded as r. With
// FailClosed it reserves room for r, for which it waits at most a second; if it returns nil, the
// caller must call Add. Without FailClosed it always returns nil. Errors: ErrUnavailable, those
// of ctx.
func (l *Log) Admit(ctx context.Context, r *Record) error {
	if l == nil || !l.failClosed || r.reserved > 0 {
		return nil
	}
	return l.queue.reserve(ctx, r)
}

// Add queues a record, and does not wait. If there is no room, and Admit reserved none, the
// record is dropped and counted.
func (l *Log) Add(r *Record) {
	if l != nil {
		l.queue.add(r)
	}
}

// Flush waits until the records that were added before the call are in the output. It returns the newest
// written record, also with an error. Errors: those of ctx.
func (l *Log) Flush(ctx context.Context) (Head, error) {
	if l == nil {
		return Head{}, nil
	}

	target, settled := l.queue.progress()
	for settled < target {
		wait.Signal(l.queue.ready) // a dropped record does not wake the writer
		select {
		case <-time.After(batchDelay):
		case <-ctx.Done():
			return *l.head.Load(), ctx.Err()
		}
		_, settled = l.queue.progress()
	}
	return *l.head.Load(), nil
}

// Files returns the name of the current file, and then those of the rotated files, newest first.
// Errors: ErrNoFile, those of the file system.
func (l *Log) Files() ([]string, error) {
	if l == nil || l.files == nil {
		return nil, ErrNoFile
	}
	old, err := l.files.Old()
	return append([]string{l.output}, old...), err
}

// Failing reports whether the output currently accepts no records.
func (l *Log) Failing() bool { return l != nil && l.queue.isFailing() }

// Stats are the counters of a Log.
type Stats struct {
	Written  uint64 // records in the output
	Dropped  uint64 // records that were lost
	Failures uint64 // failed writes
	Waiting  int    // records in the queue
	Anchored uint64 // number of the newest record with an anchor
}

// Stats returns the counts since Open.
func (l *Log) Stats() Stats {
	s := Stats{Written: l.written.Load(), Failures: l.failures.Load(), Anchored: l.anchors.seq.Load()}
	s.Waiting, s.Dropped = l.queue.state()
	return s
}

// Close writes the queued records, anchors the newest one unless ctx ends first, and closes
// the output. An output that accepts nothing delays it by a few seconds at most. Records that
// are added later are lost.
func (l *Log) Close(ctx context.Context) (err error) {
	if l == nil {
		return nil
	}
	l.closeOnce.Do(func() {
		l.queue.close()
		close(l.stop)
		l.writer.Wait()
		l.anchors.stop(ctx)
		err = l.sink.Close()
	})
	return err
}

// writeLoop is the goroutine that writes records.
func (l *Log) writeLoop() {
	for {
		select {
		case <-l.queue.ready:
		case <-l.stop:
			l.drain()
			l.line = l.chain.event(l.line, time.Now(), eventStop)
			l.finalFlush(1)
			return
		}
		if !l.failed {
			select {
			case <-time.After(batchDelay):
			case <-l.stop:
			}
		}
		l.drain()
	}
}

// finalFlush tries once to write the remaining lines.
func (l *Log) finalFlush(records uint64) {
	if err := l.flush(records); err != nil {
		l.queue.countLost(records)
		l.log.Error().Err(err).Msg("cannot write the final records of the audit log")
	}
}

// drain writes the queued records in chunks, preceded by an event that counts any dropped ones.
func (l *Log) drain() {
	var dropped uint64
	l.records, dropped = l.queue.drain(l.records)

	buffered := uint64(0)
	if dropped > 0 {
		l.line = l.chain.event(l.line, time.Now(), eventDropped, Fact{"records", int64(dropped)})
		buffered++
	}

	for i := range l.records {
		l.line = l.chain.record(l.line, &l.records[i])
		buffered++
		if len(l.line) >= writeChunkBytes {
			if !l.persist(buffered) {
				l.queue.countLost(uint64(len(l.records) - i - 1))
				return
			}
			buffered = 0
		}
	}

	if l.persist(buffered) {
		l.queue.markFlushed()
	}
}

// persist writes the pending lines. It tries again until it succeeds or the log is closed.
func (l *Log) persist(records uint64) bool {
	for {
		err := l.flush(records)
		if err == nil {
			return true
		}
		select {
		case <-time.After(writeRetryDelay):
		case <-l.stop:
			l.finalFlush(records)
			return false
		}
	}
}

// flush writes the pending lines. After an error it keeps the rest, which the next call writes first.
func (l *Log) flush(records uint64) error {
	if len(l.line) == 0 {
		return nil
	}

	n, err := l.sink.Write(l.line)
	l.line = append(l.line[:0], l.line[n:]...)
	if err != nil {
		l.failures.Add(1)
		if !l.failed {
			l.log.Error().Err(err).Msg("cannot write the audit log")
		}
		if len(l.line) > 0 {
			l.failed = true
			l.queue.setFailing(true)
			return err
		}
	}

	if l.failed {
		l.failed = false
		l.queue.setFailing(false)
		l.log.Info().Msg("the audit log is writable again")
	}

	l.written.Add(records)
	head := l.chain.Head
	l.head.Store(&head)
	if l.sink.Rotated() {
		wait.Signal(l.anchors.trigger) // anchor the finished file at once
	}
	return nil
}
