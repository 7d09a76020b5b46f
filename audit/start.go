package audit

import (
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// openWith is Open for a given output.
func openWith(out *opener, o Options) (*Log, error) {
	l := &Log{
		level: o.Level, failClosed: o.FailClosed, queue: newQueue(), log: o.Log,
		output: o.Output, opener: out, sink: &timeoutSink{sink: out, name: o.Output, timeout: stallTimeout},
		chain: chain{member: fmt.Sprintf("%x", o.Member)}, stop: make(chan struct{}), searchSem: make(chan struct{}, 1),
		interruption: interruption{stored: o.Interrupted, store: o.SetInterrupted},
	}
	l.head.Store(&o.Anchored)
	l.unstarted.Store(true)

	// The start event has this time even if it is written later, because it precedes the queued records.
	startedAt := time.Now()
	writeStart := func() error { return l.writeStart(o, startedAt) }
	if err := writeStart(); err != nil {
		if !o.RetryOpen {
			_ = l.sink.Close() // nothing of ours is in it
			return nil, fmt.Errorf("--audit-log %q: %w", o.Output, err)
		}
		l.interruption.set(true)
	}

	l.anchors.start(l, o)
	l.writer.Go(func() {
		if l.unstarted.Load() && !l.retry(writeStart) {
			l.abandon()
			return
		}
		l.writeLoop()
	})
	return l, nil
}

// writeStart opens the output and writes the start event. After an error, the next call continues.
func (l *Log) writeStart(o Options, at time.Time) error {
	if l.opener.current() == nil {
		var timeout <-chan time.Time
		if o.RetryOpen {
			timeout = time.After(stallTimeout)
		}
		end, err := l.opener.open(timeout)
		if err != nil {
			l.countFailure(err)
			l.setFailed(true)
			return err
		}
		l.continueChain(o, end, at)
	}

	if err := l.flush(1); err != nil {
		return err
	}
	l.unstarted.Store(false)

	if l.interruption.stored {
		err := outage.Run(diskTimeout, l.output, l.sink.Sync)
		if err != nil {
			l.log.Warn().Err(err).Msg("cannot sync the audit log")
		}
		l.interruption.set(err != nil)
	}
	return nil
}

// continueChain prepares the start event, which follows the end of the output or the newest anchor.
func (l *Log) continueChain(o Options, end logTail, at time.Time) {
	l.chain.Head = end.Head
	if o.Anchored.Seq > end.Seq {
		l.chain.Head = o.Anchored
		if end.isFile {
			l.log.Warn().Uint64("last", end.Seq).Uint64("remembered", o.Anchored.Seq).
				Msg("the audit log ends before the record anchored in the cluster: it was truncated, or is a new file; continuing after the anchored record")
		}
	}
	if end.torn {
		l.line = append(l.line, '\n')
		l.log.Warn().Msg("the last line of the audit log is incomplete, probably after a crash or a full disk; continuing on a new line")
	}

	facts := []Fact{{"version", o.Version}, {"level", o.Level.String()}, {"fail_closed", o.FailClosed}}
	beginsLate := o.Restarted && l.chain.Seq == 0
	if beginsLate || o.Interrupted {
		facts = append(facts, Fact{"late", true})
	}
	l.line = l.chain.event(l.line, at, eventStart, facts...)
}

// interruption is the value of Options.Interrupted for the next run.
type interruption struct {
	stored bool
	store  func(bool) // may be nil
}

func (i *interruption) set(interrupted bool) {
	if interrupted != i.stored && i.store != nil {
		i.store(interrupted)
	}
	i.stored = interrupted
}
