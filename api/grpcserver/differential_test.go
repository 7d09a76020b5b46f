package grpcserver

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	sequences = flag.Uint64("sequences", testkit.Cases[uint64](100, 400), "how many sequences of frames TestDifferential runs")
	firstSeed = flag.Uint64("first-seed", 0, "the seed of its first sequence")
)

// The same seeded sequences of frames go to this server and to grpc-go's. After each step, the client must
// have seen the same headers, messages, statuses, resets and acknowledgements, the same handlers must have
// run, and both connections or none must be open. The sequences leave out what TestDifferential_permitted lists.
func TestDifferential(t *testing.T) {
	t.Parallel()
	failures := 0
	for seed := *firstSeed; seed < *firstSeed+*sequences && failures < 5; seed++ {
		var difference string
		synctest.Test(t, func(*testing.T) { difference = runSequence(seed) })
		if difference != "" {
			failures++
			t.Errorf("-first-seed %d -sequences 1:\n%s", seed, difference)
		}
	}
}

// A script is the client that generates a random sequence of frames.
type script struct {
	*rand.Rand
	serverPair
	block bytes.Buffer
	table *hpack.Encoder
	log   []string

	next         uint32
	calls        []*scriptedCall
	smallWindows bool // responses may wait for a window
	noPings      bool // grpc-go does not reliably reset its count of early pings at a refusal or a deadline
	stopped      bool
}

// scriptedCall is a stream of the client.
type scriptedCall struct {
	id      uint32
	method  string
	gzip    bool
	unsent  []byte // the rest of a message
	sent    int    // messages that were begun
	ended   bool   // by END_STREAM
	reset   bool
	ignored bool // it was opened after the final GOAWAY
}

func newScript(seed uint64, maxCalls uint32) *script {
	s := &script{Rand: rand.New(rand.NewPCG(seed, 0)), serverPair: newServerPair(maxCalls), next: 1}
	s.table = hpack.NewEncoder(&s.block)
	return s
}

func pick[T any](s *script, from ...T) T { return from[s.IntN(len(from))] }

func (s *script) oneIn(n int) bool { return s.IntN(n) == 0 }

func (s *script) logf(format string, args ...any) {
	s.log = append(s.log, fmt.Sprintf(format, args...))
}

func uint32Bytes(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func setting(id http2.SettingID, value uint32) []byte {
	return rawFrame(http2.FrameSettings, 0, 0, append([]byte{0, byte(id)}, uint32Bytes(value)...)...)
}

func windowUpdate(id, n uint32) []byte {
	return rawFrame(http2.FrameWindowUpdate, 0, id, uint32Bytes(n)...)
}

func ping(mark byte) []byte { return rawFrame(http2.FramePing, 0, 0, mark, 0, 0, 0, 0, 0, 0, 0) }

func (s *script) sendSettings(streamWindow, connWindow uint32) {
	s.logf("windows: %d for streams, %d more for the connection", streamWindow, connWindow)
	s.send(slices.Concat([]byte(http2.ClientPreface), setting(http2.SettingInitialWindowSize, streamWindow), windowUpdate(0, connWindow)), step)
}

// runSequence returns the first difference, with the steps that led to it.
func runSequence(seed uint64) string {
	maxCalls := []uint32{100, 100, 3, 100, 1}[seed%5]
	s := newScript(seed, maxCalls)
	defer s.close()

	switch seed % 5 {
	case 3:
		s.smallWindows = true
		s.sendSettings(pick[uint32](s, 0, 3, 100, 20_000), 1<<30)
	case 4: // how streams share the connection's window is up to the server, so there is only one
		s.smallWindows = true
		s.sendSettings(1<<20, 1)
	default:
		s.sendSettings(1<<24, 1<<30)
	}
	if seed%5000 == 0 {
		s.quietWatch()
	}

	for stepsLeft := 5 + s.IntN(25); ; stepsLeft-- {
		own, theirs := s.own.snapshot(), s.reference.snapshot()
		closing := s.isClosing(own) || s.isClosing(theirs)
		if closing { // each server lets the client read for a while
			s.send(nil, 2*time.Second)
			own, theirs = s.own.snapshot(), s.reference.snapshot()
			// grpc-go sends no GOAWAY for most connection errors.
			own.Failed, own.Final, theirs.Failed, theirs.Final = false, false, false, false
		}

		if !reflect.DeepEqual(own, theirs) {
			return fmt.Sprintf("%s\n    own: %+v\ngrpc-go: %+v", strings.Join(s.log, "\n"), own, theirs)
		}
		if reasons := s.own.closeReasons(); own.Closed != (len(reasons) == 1) {
			return fmt.Sprintf("%s\nclosed: %v, with the reasons %v", strings.Join(s.log, "\n"), own.Closed, reasons)
		}

		if closing || stepsLeft == 0 {
			return ""
		}
		s.send(s.nextFrames(own), step)
	}
}

// isClosing reports whether the connection is closed, or about to be.
func (s *script) isClosing(v view) bool {
	if v.Closed || v.Failed {
		return true
	}
	return v.Final && !slices.ContainsFunc(s.calls, func(c *scriptedCall) bool {
		return !c.reset && !c.ignored && v.Streams[c.id].End == ""
	})
}

// quietWatch pings for more than a day, as often as the servers allow.
func (s *script) quietWatch() {
	s.logf("a quiet stream with %d pings", maxControlFrames+10)
	s.send(s.headers(s.add(noReadMethod).id, 0, fieldsOf(noReadMethod)), step)
	for range maxControlFrames + 10 {
		s.send(ping('q'), 10*time.Second)
	}
}

// nextFrames returns the frames of the next step.
func (s *script) nextFrames(v view) []byte {
	var c *scriptedCall
	if n := len(s.calls); n > 0 {
		c = s.calls[n-1-s.IntN(min(n, 3))]
	}

	switch n := s.IntN(100); {
	case c == nil || n < 30:
		return s.open(v.Final)
	case n < 58:
		return s.data(c)
	case n < 62:
		s.logf("reset %d", c.id)
		c.reset = true
		return rawFrame(http2.FrameRSTStream, 0, c.id, uint32Bytes(s.Uint32N(14))...)
	case n < 72:
		id := pick(s, 0, c.id, c.id)
		more := pick[uint32](s, 1, 7, 5000, 100_000)
		s.logf("window of %d: %d more", id, more)
		return windowUpdate(id, more)
	case n < 75:
		return s.settings()
	case n < 83 && !s.noPings:
		s.logf("ping")
		return ping(byte('0' + s.IntN(10)))
	case n < 88:
		d := pick(s, time.Second, 6*time.Second, 30*time.Second, 3*time.Hour)
		s.logf("wait %v", d)
		s.send(nil, d)
	case n < 89:
		s.logf("the client stops acknowledging pings")
		s.each(func(t *testServer) { t.ignorePings.Store(true) })
	case n < 93 && !s.stopped:
		s.logf("graceful stop")
		s.stopped = true
		s.drain()
	case n < 94 && !s.smallWindows && !s.stopped:
		s.sequentialCalls()
	default:
		return s.unusualFrame(c)
	}
	return nil
}

func (s *script) add(method string) *scriptedCall {
	c := &scriptedCall{id: s.next, method: method}
	s.next += pick[uint32](s, 2, 2, 6)
	s.calls = append(s.calls, c)
	return c
}

// sequentialCalls makes enough sequential calls for handlers to run inline, on the reader goroutine.
func (s *script) sequentialCalls() {
	s.logf("%d calls from stream %d on, one at a time", inlineAfter+1, s.next)
	for range inlineAfter + 1 {
		c := s.add(unaryMethod)
		c.ended = true
		s.send(append(s.headers(c.id, 0, fieldsOf(unaryMethod)), rawFrame(http2.FrameData, http2.FlagDataEndStream, c.id, emptyMessage...)...), step)
	}
}

// fieldsOf returns the names and values of a call's headers, with some replaced or added. "-" removes one.
func fieldsOf(method string, changes ...string) []string {
	fields := []string{":method", "POST", ":scheme", "http", ":path", method, ":authority", "server", "content-type", grpcType, "te", "trailers"}
	usual := len(fields)
	for change := range slices.Chunk(changes, 2) {
		if i := slices.Index(fields[:usual], change[0]); i >= 0 {
			fields[i+1] = change[1]
		} else {
			fields = append(fields, change...)
		}
	}
	return fields
}

// headers encodes a header block, sometimes with padding, a priority or a continuation.
func (s *script) headers(id uint32, flags http2.Flags, fields []string) []byte {
	s.block.Reset()
	for f := range slices.Chunk(fields, 2) {
		if f[1] != "-" {
			_ = s.table.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}) // writing to a buffer cannot fail
		}
	}

	block := s.block.Bytes()
	switch cut := s.IntN(len(block) + 1); s.IntN(10) {
	case 0:
		if len(block) < testMaxHeaders/2 { // grpc-go closes the connection if a block continues beyond the limit
			return append(rawFrame(http2.FrameHeaders, flags, id, block[:cut]...), rawFrame(http2.FrameContinuation, http2.FlagHeadersEndHeaders, id, block[cut:]...)...)
		}
	case 1:
		flags |= http2.FlagHeadersPadded | http2.FlagHeadersPriority
		block = slices.Concat([]byte{2, 0, 0, 0, 0, 9}, block, []byte{0, 0}) // pad length, stream dependency, weight, block, padding
	}
	return rawFrame(http2.FrameHeaders, flags|http2.FlagHeadersEndHeaders, id, block...)
}

var (
	unusualHeaders = [][]string{
		{"grpc-encoding", "identity"}, {"grpc-encoding", "zstd"}, {"grpc-accept-encoding", "gzip"}, {"user-agent", "x"}, {"te", "-"},
		{"content-type", "application/grpc+proto"}, {"content-type", "application/grpc+json"}, {"content-type", "application/grpc;a=b"},
		{"a", "1", "a", "2"}, {"b-bin", "AP8"}, {"b-bin", "AP8="}, {":authority", "-", "host", "h"}, {"host", "h"}, {"grpc-status", "3"},
		{":path", "/test.Service/None"}, {":path", "/none/Call"}, {":path", "/Call"}, {":path", "test.Service/Call"}, {":path", "/test.Service/Call/"},
		{"grpc-timeout", "99999999H"}, {"connection", "close"},
	}
	refusedHeaders = [][]string{
		{"grpc-timeout", "0n"}, {"grpc-timeout", "0S"}, {"grpc-timeout", ""}, {"grpc-timeout", "1x"}, {"grpc-timeout", "-1S"}, {"grpc-timeout", "123456789S"},
		{"content-type", "application/json"}, {"content-type", "application/grpc-web"}, {"content-type", "-"}, {":method", "GET"},
		{":authority", "-"}, {"host", "h", "host", "i"}, {"b-bin", "!"}, {"b-bin", "AA="},
	}
	malformedHeaders = [][]string{{"Upper", "case"}, {"a", "line\nbreak"}, {":late", "x"}, {"", "x"}}
	tooLargeHeaders  = []string{"a", strings.Repeat("a", testMaxHeaders/2), "b", strings.Repeat("a", testMaxHeaders/2)}
)

// open starts a call. If late is set, the final GOAWAY has already arrived.
func (s *script) open(late bool) []byte {
	c := s.add(pick(s, unaryMethod, unaryMethod, unaryMethod, streamMethod, streamMethod, listMethod, noReadMethod))
	c.ignored = late

	var changes []string
	switch n := s.IntN(40); {
	case n < 3:
		c.gzip = true
		changes = []string{"grpc-encoding", "gzip"}
	case n < 11 && !s.smallWindows:
		changes = []string{"grpc-timeout", pick(s, "300m", "1100000u", "7100m", "1n")}
		s.noPings = true
	case late:
	case n < 20:
		changes = pick(s, unusualHeaders...)
	case n < 23:
		changes = pick(s, refusedHeaders...)
		s.noPings = true
	case n < 24:
		changes = tooLargeHeaders
	}

	s.logf("open %d: %s %.80q", c.id, c.method, changes)
	if c.ended = s.oneIn(20); c.ended {
		s.logf("  without a body")
		return s.headers(c.id, http2.FlagHeadersEndStream, fieldsOf(c.method, changes...))
	}

	b := s.headers(c.id, 0, fieldsOf(c.method, changes...))
	if !s.oneIn(3) {
		b = append(b, s.data(c)...)
	}
	return b
}

func framed(format byte, b []byte) []byte {
	return slices.Concat([]byte{format}, uint32Bytes(uint32(len(b))), b)
}

// bodies returns messages by name. The names of compressed ones begin with "gzip ".
var bodies = sync.OnceValue(func() map[string][]byte {
	all := map[string][]byte{
		"bad format": framed(2, nil), "bad encoding": framed(0, []byte{0xff}), "too large": append([]byte{0}, uint32Bytes(testMaxMessage+1)...),
		"bad gzip": framed(flagCompressed, []byte("this is not in gzip format")),
	}
	for name, value := range map[string]string{
		"empty": "", "echo": "e", "fail": "f", "big": "b", "metadata": "m", "wait": "w", "sleep": "s", "headers": "h",
		"long": strings.Repeat("e", 17_000), "largest": strings.Repeat("e", testMaxMessage-4), "bomb": strings.Repeat("e", testMaxMessage-3),
	} {
		b, _ := proto.Marshal(&message{Value: []byte(value)})
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = w.Write(b) // writing to a buffer cannot fail
		_ = w.Close()
		all[name] = framed(0, b)
		all["gzip "+name] = framed(flagCompressed, packed.Bytes())
	}
	all["cut gzip"] = framed(flagCompressed, all["gzip echo"][prefixLen:len(all["gzip echo"])-3])
	return all
})

// data sends a message, a part of one, or only the end of a stream.
func (s *script) data(c *scriptedCall) []byte {
	unary := c.method == unaryMethod
	end := s.oneIn(4) || (c.method != streamMethod && !s.oneIn(4))
	whole := !s.oneIn(5)

	// Usually begin a new message if none is in progress. Methods other than Talk get a second one only rarely.
	if len(c.unsent) == 0 && (c.sent == 0 || c.method == streamMethod || s.oneIn(4)) && !s.oneIn(15) {
		name := pick(s, "empty", "echo", "echo", "echo", "fail", "big", "metadata", "wait", "sleep", "headers", "long")
		if s.oneIn(50) {
			name = "largest"
		}
		if c.gzip && !s.oneIn(4) {
			name = "gzip " + name
		}

		bad := s.oneIn(10) || (c.gzip && s.oneIn(4))
		if bad {
			name = pick(s, "bad format", "bad encoding", "too large", "bad gzip", "cut gzip", "gzip bomb", "gzip echo")
		}
		if c.sent++; unary && (bad || c.sent > 1) { // see "invalid message without the end of its request"
			whole = true
			end = true
			if c.sent > 1 {
				name = "echo"
			}
		}

		s.logf("message on %d: %s", c.id, name)
		c.unsent = bodies()[name]
	}

	n := len(c.unsent)
	if !whole {
		n = s.IntN(n + 1)
		end = s.oneIn(8)
	}

	s.logf("data on %d: %d of %d bytes, end %v", c.id, n, len(c.unsent), end)
	b := c.unsent[:n]
	c.unsent = c.unsent[n:]
	c.ended = c.ended || end
	return s.dataFrames(c.id, b, end)
}

// dataFrames splits b into DATA frames of random sizes, some with padding. An empty b yields one frame.
func (s *script) dataFrames(id uint32, b []byte, end bool) (frames []byte) {
	for {
		part := b[:min(len(b), pick(s, 3, 9000, maxFrame-10, maxFrame-10))]
		flags := http2.Flags(0)
		if b = b[len(part):]; len(b) == 0 && end {
			flags = http2.FlagDataEndStream
		}
		if s.oneIn(8) {
			part = slices.Concat([]byte{3}, part, []byte{0, 0, 0})
			flags |= http2.FlagDataPadded
		}
		if frames = append(frames, rawFrame(http2.FrameData, flags, id, part...)...); len(b) == 0 {
			return frames
		}
	}
}

func (s *script) settings() []byte {
	id := pick(s, http2.SettingMaxFrameSize, http2.SettingHeaderTableSize, http2.SettingMaxConcurrentStreams, 99)
	value := uint32(1 << 20)
	switch {
	case s.smallWindows:
		id = http2.SettingInitialWindowSize
		value = pick[uint32](s, 0, 10, 30_000, 1<<20)
	case id == http2.SettingHeaderTableSize:
		value = pick[uint32](s, 0, 100, tableSize)
	}
	s.logf("setting %v: %d", id, value)
	return setting(id, value)
}

// unusualFrame returns a frame that is malformed, or has no meaning for gRPC.
func (s *script) unusualFrame(c *scriptedCall) []byte {
	if s.oneIn(5) && !s.stopped {
		bad := pick(s, malformedHeaders...)
		s.logf("malformed headers on %d: %q, then a call", s.next, bad)
		b := s.headers(s.add(unaryMethod).id, 0, fieldsOf(unaryMethod, bad...))
		if b[4]&byte(http2.FlagHeadersEndHeaders) == 0 { // grpc-go closes the connection if such a block continues
			b = append(rawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, s.calls[len(s.calls)-1].id), s.block.Bytes()...)
			b[2] = byte(s.block.Len()) // the low byte of the frame length
		}
		return append(b, s.open(false)...) // grpc-go's GOAWAY would not count the malformed stream
	}

	if c.method == noReadMethod && !c.ended && s.oneIn(10) {
		s.logf("more than the window on %d", c.id)
		return bytes.Repeat(rawFrame(http2.FrameData, 0, c.id, make([]byte, maxFrame)...), streamWindow/maxFrame+1)
	}

	harmless := [][]byte{
		rawFrame(200, 0xff, c.id, 1, 2, 3), rawFrame(http2.FramePriority, 0, c.id, 0, 0, 0, 0, 1), rawFrame(http2.FramePriority, 0, s.next+100, 0, 0, 0, 0, 1),
		rawFrame(http2.FrameSettings, http2.FlagSettingsAck, 0), rawFrame(http2.FramePing, http2.FlagPingAck, 0, 1, 2, 3, 4, 5, 6, 7, 8),
		rawFrame(http2.FrameGoAway, 0, 0, make([]byte, 8)...), windowUpdate(c.id, 0),
	}
	fatal := [][]byte{
		rawFrame(http2.FrameData, 0, 0), rawFrame(http2.FrameData, http2.FlagDataPadded, c.id, 9), rawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, 0),
		rawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, s.next+1, 0x83), rawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, s.next, 0x80),
		append(rawFrame(http2.FrameHeaders, 0, s.next, 0x83), ping('x')...), rawFrame(http2.FrameContinuation, http2.FlagHeadersEndHeaders, c.id),
		rawFrame(http2.FramePing, 0, 0, 1), rawFrame(http2.FramePing, 0, c.id, make([]byte, 8)...), rawFrame(http2.FrameSettings, 0, 0, 1),
		rawFrame(http2.FrameSettings, 0, c.id), setting(http2.SettingInitialWindowSize, 1<<31), windowUpdate(0, 0), rawFrame(http2.FrameWindowUpdate, 0, 0, 1),
		rawFrame(http2.FrameRSTStream, 0, 0, uint32Bytes(0)...), rawFrame(http2.FrameRSTStream, 0, c.id, 1), rawFrame(http2.FramePriority, 0, c.id, 1),
		rawFrame(http2.FrameGoAway, 0, c.id, make([]byte, 8)...), appendFrame(nil, maxFrame+1, http2.FrameData, 0, c.id),
	}

	b := pick(s, pick(s, harmless, harmless, fatal)...)
	s.logf("frame %x", b)
	return b
}
