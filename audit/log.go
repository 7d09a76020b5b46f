package audit

import (
	"context"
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
	// SetInterrupted, if not nil, stores the value of Interrupted for the next Open. It is called with true if
	// the output may end up without a trace of lost records, and with false once the start is recorded durably.
	SetInterrupted func(bool)
	// RetryOpen makes Open succeed although the output fails or hangs. The log then queues records and keeps
	// trying, as after a failed write.
	RetryOpen bool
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
	opener    *opener       // the innermost sink
	unstarted atomic.Bool   // the start event is not written yet
	searchSem chan struct{} // semaphore: one search runs at a time

	// Only the writer's goroutine uses these.
	chain        chain
	records      []Record
	line         []byte
	failed       bool // whether the last write failed
	interruption interruption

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
	out := &opener{connect: func() (sink, logTail, error) { return openSink(o) }}
	return openWith(out, o)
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
	for settled < target || l.unstarted.Load() {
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
	file, err := l.file()
	if err != nil {
		return nil, err
	}
	old, err := file.Old()
	return append([]string{l.output}, old...), err
}

// file returns the output, if it is a file and has been opened.
func (l *Log) file() (*fileSink, error) {
	if l == nil || !IsFile(l.output) {
		return nil, ErrNoFile
	}
	if f, ok := l.opener.current().(*fileSink); ok {
		return f, nil
	}
	return nil, errNotOpen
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
	for closing := false; !closing; {
		select {
		case <-l.queue.ready:
		case <-l.stop:
		}
		select {
		case <-time.After(batchDelay):
		case <-l.stop:
			closing = true
		}

		if !l.drain() {
			l.abandon()
			return
		}
	}

	l.line = l.chain.event(l.line, time.Now(), eventStop)
	if !l.persist(1) {
		l.abandon()
	}
}

// abandon gives up the queued records of a closed log whose output fails. It writes no stop event, which would
// claim that the run is complete.
func (l *Log) abandon() {
	waiting, _ := l.queue.drain(nil)
	l.queue.countLost(uint64(len(waiting)))
	l.interruption.set(true)
	l.log.Error().Uint64("dropped", l.Stats().Dropped).Msg("cannot write the final records of the audit log")
}

// drain writes the queued records in chunks, preceded by an event that counts any dropped ones. It returns false
// if the log was closed before they could be written.
func (l *Log) drain() bool {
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
				return false
			}
			buffered = 0
		}
	}

	if !l.persist(buffered) {
		return false
	}
	l.queue.markFlushed()
	return true
}

// persist writes the pending lines, or counts them as lost if the log is closed first.
func (l *Log) persist(records uint64) bool {
	written := l.retry(func() error { return l.flush(records) })
	if !written {
		l.queue.countLost(records)
	}
	return written
}

// retry calls step until it succeeds, and a last time when the log is closed. It reports whether step succeeded.
func (l *Log) retry(step func() error) bool {
	for step() != nil {
		select {
		case <-time.After(writeRetryDelay):
		case <-l.stop:
			return step() == nil
		}
	}
	return true
}

// countFailure counts an error of the output, and logs the first of a series.
func (l *Log) countFailure(err error) {
	l.failures.Add(1)
	if !l.failed {
		l.log.Error().Err(err).Str("output", l.output).Msg("cannot write the audit log")
	}
}

func (l *Log) setFailed(failed bool) {
	l.failed = failed
	l.queue.setFailing(failed)
}

// flush writes the pending lines. After an error it keeps the rest, which the next call writes first.
func (l *Log) flush(records uint64) error {
	if len(l.line) == 0 {
		return nil
	}

	n, err := l.sink.Write(l.line)
	l.line = append(l.line[:0], l.line[n:]...)
	if err != nil {
		l.countFailure(err)
		if len(l.line) > 0 {
			l.setFailed(true)
			return err
		}
	}

	if l.failed {
		l.setFailed(false)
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
