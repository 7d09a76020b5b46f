package listener

import (
	"bytes"
	"crypto/x509"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

func TestGoAwayTime(t *testing.T) {
	now := time.Now()
	for _, c := range []struct{ life, left, least, most time.Duration }{
		{90 * time.Hour, 90 * time.Hour, 63 * time.Hour, 67*time.Hour + time.Hour},
		{90 * time.Hour, 28 * time.Hour, 14 * time.Hour, 17 * time.Hour},
		{90 * time.Hour, 10 * time.Second, 5 * time.Second, 6 * time.Second},
		{90 * time.Hour, time.Second, 0, 0},
	} {
		at := goAwayTime([]*x509.Certificate{{NotBefore: now.Add(c.left - c.life), NotAfter: now.Add(c.left)}}, now)
		outOfRange := at.Before(now.Add(c.least)) || at.After(now.Add(c.most))
		if (c.most == 0 && !at.IsZero()) || (c.most > 0 && outOfRange) {
			t.Errorf("%v of %v left: GOAWAY after %v", c.left, c.life, at.Sub(now))
		}
	}
}

// recordingConn is a connection that stores what was written.
type recordingConn struct {
	net.Conn
	got bytes.Buffer
}

func (p *recordingConn) Write(b []byte) (int, error) { return p.got.Write(b) }

// However a server's frames are split into writes, the client gets them intact. It also gets a
// GOAWAY, which is never inside a header block.
func TestGoAway_betweenFrames(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var sent bytes.Buffer
		server := http2.NewFramer(&sent, nil)
		frames := 1 + rng.IntN(12)
		for range frames {
			if rng.IntN(3) > 0 {
				must(t, server.WriteData(1, false, make([]byte, rng.IntN(40))))
				continue
			}
			must(t, server.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x88}}))
			must(t, server.WriteContinuation(1, false, nil))
			must(t, server.WriteContinuation(1, true, nil))
		}

		original := bytes.Clone(sent.Bytes())
		out := &recordingConn{}
		p := &goAwayConn{Conn: out}
		goAwayOffset := rng.IntN(sent.Len() + 1)
		for requested := false; sent.Len() > 0; {
			if !requested && len(original)-sent.Len() >= goAwayOffset {
				p.goAway()
				requested = true
			}
			_, err := p.Write(sent.Next(1 + rng.IntN(30)))
			must(t, err)
		}
		if p.goAway(); p.due {
			t.Fatalf("seed %d: the GOAWAY was not sent", seed)
		}

		// Encode all frames except GOAWAY again. The result must equal the original bytes.
		var reencoded bytes.Buffer
		client := http2.NewFramer(&reencoded, &out.got)
		goaways := 0
		for {
			frame, err := client.ReadFrame() // fails on any frame but CONTINUATION inside a header block
			if errors.Is(err, io.EOF) {
				break
			}
			must(t, err)
			if g, ok := frame.(*http2.GoAwayFrame); ok {
				goaways++
				if g.LastStreamID != 1<<31-1 || g.ErrCode != http2.ErrCodeNo {
					t.Fatalf("seed %d: %v", seed, g)
				}
				continue
			}

			switch f := frame.(type) {
			case *http2.DataFrame:
				must(t, client.WriteData(1, false, f.Data()))
			case *http2.HeadersFrame:
				must(t, client.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: f.HeaderBlockFragment()}))
			case *http2.ContinuationFrame:
				must(t, client.WriteContinuation(1, f.HeadersEnded(), f.HeaderBlockFragment()))
			}
		}

		if !bytes.Equal(reencoded.Bytes(), original) || goaways < 1 {
			t.Fatalf("seed %d: %d GOAWAY frames, and other frames were changed: %t", seed, goaways, !bytes.Equal(reencoded.Bytes(), original))
		}
	}
}

type discardConn struct{ net.Conn }

func (discardConn) Write(b []byte) (int, error) { return len(b), nil }

// BenchmarkGoAwayConn measures writing a response to a connection that may get a GOAWAY later.
func BenchmarkGoAwayConn(b *testing.B) {
	var response bytes.Buffer
	server := http2.NewFramer(&response, nil)
	must(b, server.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: make([]byte, 30), EndHeaders: true}))
	must(b, server.WriteData(1, false, make([]byte, 40)))
	must(b, server.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: make([]byte, 20), EndHeaders: true, EndStream: true}))
	p := &goAwayConn{Conn: discardConn{}}
	for b.Loop() {
		_, _ = p.Write(response.Bytes())
	}
}
