package audit

import (
	"bytes"
	"errors"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// diskTimeout bounds the wait for an output to sync or close.
const diskTimeout = 3 * time.Second

// errStalled means that the output is a pipe that nobody reads, or that the disk hangs.
var errStalled = errors.New("the output timed out: the reader or the disk is stalled")

// timeoutSink fails a write that takes longer than timeout. The next call continues with the same write.
// Each write has a goroutine. Close leaves one behind if it hangs.
type timeoutSink struct {
	sink
	name    string
	timeout time.Duration
	pending chan writeResult // the write that is under way; nil: none
}

type writeResult struct {
	n   int
	err error
}

// Write returns how many bytes it wrote. The next call must begin with the rest.
func (s *timeoutSink) Write(lines []byte) (n int, err error) {
	for n < len(lines) {
		if s.pending == nil {
			s.pending = make(chan writeResult, 1)
			go s.write(bytes.Clone(lines[n:]), s.pending)
		}
		select {
		case o := <-s.pending:
			s.pending = nil
			n += o.n
			if o.err != nil {
				return n, o.err
			}
		case <-time.After(s.timeout):
			return n, errStalled
		}
	}
	return n, nil
}

func (s *timeoutSink) write(lines []byte, done chan<- writeResult) {
	n, err := s.sink.Write(lines)
	done <- writeResult{n, err}
}

func (s *timeoutSink) Close() error {
	if s.pending == nil {
		return outage.Run(diskTimeout, "closing "+s.name, s.sink.Close)
	}

	// After a repair, the same process opens the file again, and needs its lock.
	go func() {
		<-s.pending
		_ = s.sink.Close() // the stall was reported
	}()
	return errStalled
}
