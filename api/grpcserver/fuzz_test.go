package grpcserver

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// fuzzFixture is a server that gets arbitrary bytes after a valid preface.
type fuzzFixture struct {
	*fixture
	client *grpc.ClientConn
}

func startFuzzed(t testing.TB) *fuzzFixture {
	f := start(t, &service{call: echo, stream: echoStream}, func(o *Options) { o.MaxMessage = 1 << 16 })
	return &fuzzFixture{f, f.client(t)}
}

// send writes b to a new connection. Afterwards the server must still serve other connections.
func (f *fuzzFixture) send(t *testing.T, b []byte) {
	c, err := net.Dial("tcp", f.addr)
	if err != nil {
		testkit.SkipHost(t, "no port is free: %v", err)
	}
	defer c.Close()

	_, _ = c.Write(append([]byte(http2.ClientPreface), b...)) // the server may close the connection first
	_ = c.(*net.TCPConn).CloseWrite()
	_ = c.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := io.Copy(io.Discard, c); errors.Is(err, errTimeout(err)) {
		t.Error("the connection stays open after the client has closed its side")
	}

	// Long input is exempt, because it may exceed the server's MaxMessage.
	if _, err := invoke(t.Context(), f.client, b); err != nil && len(b) < 1<<15 {
		t.Error("another client: ", err)
	}
}

// seedFrames returns the frames of a unary call and of a streaming call.
func seedFrames(t testing.TB) (all [][][]byte) {
	for _, method := range []string{unaryMethod, streamMethod} {
		var frames [][]byte
		var sent bytes.Buffer
		w := &rawClient{Framer: http2.NewFramer(&sent, nil), t: t}
		w.table = hpack.NewEncoder(&w.block)

		for _, send := range []func() error{
			func() error { return w.WriteSettings() },
			func() error { return w.begin(1, method) },
			func() error { return w.WriteData(1, false, []byte{0, 0, 0, 0, 2, 10}) },
			func() error { return w.WriteData(1, true, []byte{0}) },
			func() error { return w.WriteWindowUpdate(0, 100) },
			func() error { return w.WritePing(false, [8]byte{}) },
			func() error { return w.WriteRSTStream(1, 0) },
		} {
			if err := send(); err != nil {
				t.Fatal(err)
			}
			frames = append(frames, bytes.Clone(sent.Bytes()))
			sent.Reset()
		}
		all = append(all, frames)
	}

	return all
}

// FuzzConn searches for input that crashes or blocks the server.
func FuzzConn(tf *testing.F) {
	f := testfuzz.New(tf, 100)
	for _, frames := range seedFrames(f) {
		f.Add(slices.Concat(frames...))
	}
	f.Fuzz(startFuzzed(f).send)
}

// Like FuzzConn, but with new input in each ordinary test run: frames are randomly dropped,
// repeated, swapped and corrupted.
func TestConn_anyFrames(t *testing.T) {
	t.Parallel()
	tries := testkit.Cases(200, 1000)
	server := startFuzzed(t)
	all := seedFrames(t)
	seed := rand.Uint64()
	random := rand.New(rand.NewPCG(seed, 0))

	for n := 0; n < tries && !t.Failed(); n++ {
		frames := slices.Clone(all[random.IntN(len(all))])
		for range 1 + random.IntN(4) {
			i, j := random.IntN(len(frames)), random.IntN(len(frames))
			switch random.IntN(4) {
			case 0:
				frames[i] = nil
			case 1:
				frames = slices.Insert(frames, i, frames[j])
			case 2:
				frames[i], frames[j] = frames[j], frames[i]
			case 3:
				if changed := bytes.Clone(frames[i]); len(changed) > 0 {
					changed[random.IntN(len(changed))] = byte(random.Uint32())
					frames[i] = changed
				}
			}
		}

		server.send(t, slices.Concat(frames...))
		if t.Failed() {
			t.Logf("seed %d, try %d: %x", seed, n, slices.Concat(frames...))
		}
	}
}
