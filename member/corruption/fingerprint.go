package corruption

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// The first byte of a request between Converters. The response is an fsm.Fingerprint in JSON. For the first
// two requests it only says whether the member's file is checksummed.
const (
	opStatus      = 's'
	opExpect      = 'e' // the asker is about to propose a mark
	opFingerprint = 'f' // the mark's index follows, in eight bytes
)

// markTimeout is how long a member keeps its file for a mark whose fingerprint is never requested.
const markTimeout = 30 * time.Second

func fingerprintRequest(index uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{opFingerprint}, index)
}

// queryAll sends a request to all witnesses that have not failed, at the same time.
func (c *Converter) queryAll(ctx context.Context, all []witness, request []byte) {
	var requests sync.WaitGroup
	for i := range all {
		if w := &all[i]; w.err == nil {
			requests.Go(func() { w.Fingerprint, w.err = c.query(ctx, w.id, request) })
		}
	}
	requests.Wait()
}

func (c *Converter) query(ctx context.Context, id uint64, request []byte) (sum fsm.Fingerprint, err error) {
	if id == c.cfg.ID {
		return c.handle(ctx, id, request)
	}
	resp, err := c.host.AskFingerprint(ctx, id, request)
	if err == nil {
		err = json.Unmarshal(resp, &sum)
	}
	return sum, err
}

// Answer answers a request of another member's Converter.
func (c *Converter) Answer(ctx context.Context, from uint64, request []byte) ([]byte, error) {
	sum, err := c.handle(ctx, from, request)
	if err != nil {
		return nil, err
	}
	return json.Marshal(sum)
}

func (c *Converter) handle(ctx context.Context, from uint64, request []byte) (fsm.Fingerprint, error) {
	switch {
	case len(request) == 1 && request[0] == opExpect:
		done := c.machine.ExpectMark()
		timer := time.AfterFunc(markTimeout, done)
		// Store the new expectation, and cancel this member's previous one.
		c.swapExpected(from, func() { timer.Stop(); done() })()
		fallthrough
	case len(request) == 1 && request[0] == opStatus:
		return fsm.Fingerprint{Verified: c.machine.Checksummed()}, nil
	case len(request) == 9 && request[0] == opFingerprint:
		defer c.swapExpected(from, nil)()
		index := binary.BigEndian.Uint64(request[1:])

		if c.host.View().Applied < index {
			if err := c.host.Linearize(ctx); err != nil {
				return fsm.Fingerprint{}, err
			}
		}
		return c.machine.Fingerprint(index, wait.HalfSpeed(ctx))
	}
	return fsm.Fingerprint{}, errMalformed
}

// swapExpected stores how to stop expecting a member's mark. It returns the previous function, never nil.
func (c *Converter) swapExpected(from uint64, done func()) (previous func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	previous = c.expected[from]
	c.expected[from] = done
	if previous == nil {
		return func() {}
	}
	return previous
}
