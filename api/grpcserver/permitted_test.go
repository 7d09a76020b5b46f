package grpcserver

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

// The reasons for differences from grpc-go.
const (
	byStandard = "RFC 9113 requires it, and no conforming client notices"
	byBound    = "it bounds the memory or the time that a client can take"
	byLeniency = "the call or the connection continues, where grpc-go gives up"
)

// A difference is a case in which this server behaves differently from grpc-go.
type difference struct {
	name, reason string
	frames       func(s *script) []byte
	// Substrings of the result of stream 1: its trailers or reset, "open" if it has none, or "closed" if
	// the connection is closed.
	own, reference string
}

func fixed(frames ...[]byte) func(*script) []byte {
	return func(*script) []byte { return slices.Concat(frames...) }
}

// onOpen sends frames after the headers of stream 1.
func onOpen(method string, frames ...[]byte) func(*script) []byte {
	return func(s *script) []byte { return append(s.headers(1, 0, fieldsOf(method)), slices.Concat(frames...)...) }
}

// echoWith makes a call with other headers.
func echoWith(changes ...string) func(*script) []byte {
	return func(s *script) []byte {
		return append(s.headers(1, 0, fieldsOf(unaryMethod, changes...)), rawFrame(http2.FrameData, http2.FlagDataEndStream, 1, emptyMessage...)...)
	}
}

// after sends the frames of first in a separate step, and returns those of then.
func after(first, then func(*script) []byte) func(*script) []byte {
	return func(s *script) []byte {
		s.send(first(s), step)
		return then(s)
	}
}

// permitted lists the differences. TestDifferential ignores four more:
//   - Every connection error is announced by a GOAWAY (RFC 9113, 5.4.1).
//   - The last stream of a GOAWAY never exceeds that of an earlier one (RFC 9113, 6.8).
//   - The acknowledgement of a ping may wait for ackDelay, which saves a write for each short call.
//   - A stream is reset up to expiryGrace after its deadline, which saves a timer for each call.
var permitted = []difference{
	{"DATA on an idle stream", byStandard, fixed(rawFrame(http2.FrameData, 0, 1)), "closed", "open"},
	{"RST_STREAM on an idle stream", byStandard, fixed(rawFrame(http2.FrameRSTStream, 0, 1, uint32Bytes(0)...)), "closed", "open"},
	{"WINDOW_UPDATE on an idle stream", byStandard, fixed(windowUpdate(1, 1)), "closed", "open"},
	{"overflow of the connection's window", byStandard, fixed(windowUpdate(0, maxWindow)), "closed", "open"},
	{"overflow of a stream's window", byStandard, onOpen(noReadMethod, windowUpdate(1, maxWindow)), "FLOW_CONTROL_ERROR", "open"},
	{"invalid setting", byStandard, fixed(setting(http2.SettingEnablePush, 2)), "closed", "open"},
	{"PUSH_PROMISE", byStandard, fixed(rawFrame(http2.FramePushPromise, http2.FlagPushPromiseEndHeaders, 1, uint32Bytes(2)...)), "closed", "open"},
	{"stream that depends on itself", byStandard, onOpen(noReadMethod, rawFrame(http2.FramePriority, 0, 1, 0, 0, 0, 1, 0)), "PROTOCOL_ERROR", "open"},
	{"missing pseudo-header", byStandard, echoWith(":scheme", "-"), "PROTOCOL_ERROR", "grpc-status=0"},
	{"connection-specific header", byStandard, echoWith("keep-alive", "1"), "PROTOCOL_ERROR", "grpc-status=0"},
	{"te other than trailers", byStandard, echoWith("te", "gzip"), "PROTOCOL_ERROR", "grpc-status=0"},
	{"invalid headers after the final GOAWAY", byStandard, func(s *script) []byte {
		s.send(s.headers(3, 0, fieldsOf(noReadMethod)), step)
		s.drain()
		s.send(nil, step)
		s.next = 5 // the stream to check
		return s.headers(5, 0, fieldsOf(unaryMethod, "Upper", "case"))
	}, "open", "PROTOCOL_ERROR"},

	{"flood of control frames", byBound, fixed(bytes.Repeat(rawFrame(200, 0, 0), maxControlFrames+1)), "closed", "open"},
	{"invalid message without the end of its request", byBound + ": a unary request is not decompressed or decoded before it is complete",
		onOpen(unaryMethod, rawFrame(http2.FrameData, 0, 1, framed(2, nil)...)), "open", "grpc-status=13"},
	{"deadline while the response waits for a window", byBound,
		after(fixed(setting(http2.SettingInitialWindowSize, 0)), echoWith("grpc-timeout", "1S")), deadlineExceeded, "open"},

	{"second HEADERS on an open stream", byLeniency, after(onOpen(noReadMethod), onOpen(noReadMethod)), "PROTOCOL_ERROR", "closed"},
	{"continuation of invalid or oversized headers", byLeniency, func(s *script) []byte {
		s.headers(1, 0, fieldsOf(unaryMethod, "Upper", "case"))
		return append(rawFrame(http2.FrameHeaders, 0, 1, s.block.Bytes()...), rawFrame(http2.FrameContinuation, http2.FlagHeadersEndHeaders, 1)...)
	}, "PROTOCOL_ERROR", "closed"},
	{"the client's advisory limit on headers", byLeniency, after(fixed(setting(http2.SettingMaxHeaderListSize, 1)), echoWith()), "grpc-status=0", "INTERNAL_ERROR"},
	{"pings between requests that are refused for their headers", byLeniency + ": any response resets the count of early pings", func(s *script) []byte {
		for id := uint32(1); id < 10; id += 2 {
			s.send(append(s.headers(id, 0, fieldsOf(unaryMethod, ":method", "GET")), ping('p')...), step)
		}
		return nil
	}, "grpc-status=13", "closed"},
}

// Each permitted difference still exists, exactly as listed.
func TestDifferential_permitted(t *testing.T) {
	for _, d := range permitted {
		synctest.Test(t, func(t *testing.T) {
			s := newScript(0, 100)
			defer s.close()
			s.sendSettings(initialWindow, 1)
			s.send(d.frames(s), 3*time.Second)

			result := func(v view) string {
				if v.Closed {
					return "closed"
				}
				if end := v.Streams[s.next].End; end != "" {
					return end
				}
				return "open"
			}

			if own, theirs := result(s.own.snapshot()), result(s.reference.snapshot()); !strings.Contains(own, d.own) || !strings.Contains(theirs, d.reference) {
				t.Errorf("%s (%s): own %q, grpc-go %q; want %q and %q", d.name, d.reason, own, theirs, d.own, d.reference)
			}
		})
	}
}

// A call whose deadline passes between its headers and its message is not executed, even before its
// stream is reset.
func TestDeadline_expiredCallIsNotExecuted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(0, 100)
		defer s.close()
		s.sendSettings(initialWindow, 1)
		s.send(s.headers(1, 0, fieldsOf(unaryMethod, "grpc-timeout", "1m")), expiryGrace/2)
		s.send(rawFrame(http2.FrameData, http2.FlagDataEndStream, 1, emptyMessage...), step)
		if v := s.own.snapshot(); v.Executed != 0 || v.Streams[1].End != deadlineExceeded {
			t.Errorf("got %+v", v)
		}
	})
}

// Padding is credited back to a stream's window even if the frame has no data.
func TestStream_paddingIsGivenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(0, 100)
		defer s.close()
		s.sendSettings(initialWindow, 1)
		s.send(s.headers(1, 0, fieldsOf(streamMethod)), step)
		padding := rawFrame(http2.FrameData, http2.FlagDataPadded, 1, append([]byte{255}, make([]byte, 255)...)...)
		for range 3 {
			s.send(bytes.Repeat(padding, streamWindow/2/256), step)
		}
		if v := s.own.snapshot(); v.Closed || v.Streams[1].End != "" {
			t.Errorf("got %+v", v)
		}
	})
}
