package pki

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// connFrom is a connection from 192.0.2.host.
type connFrom struct {
	net.Conn
	host byte
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

// floodFixture is a member on a fake clock that accepts only the token "good".
type floodFixture struct {
	*Joins
	t            *testing.T
	checkTime    time.Duration // of each token
	disconnected bool          // clients leave after their request
}

func withFloodFixture(t *testing.T, test func(*testing.T, *floodFixture)) {
	cluster := newLoginFixture(t, 1)
	synctest.Test(t, func(t *testing.T) {
		b := &floodFixture{Joins: cluster.members[0].Joins(cluster.joins[0].o), t: t}
		b.o.Login = func(_ context.Context, req *pb.JoinRequest) *pb.JoinResponse {
			time.Sleep(b.checkTime)
			if req.GetIdToken() == "good" {
				return new(pb.JoinResponse)
			}
			return &pb.JoinResponse{Refusal: "expired", Login: &pb.LoginResult{Reasons: []string{"expired"}}}
		}
		test(t, b)
	})
}

// send checks the decision about a token, and returns how long it took.
func (b *floodFixture) send(host byte, token string) time.Duration {
	conn, _ := net.Pipe()
	if b.disconnected {
		conn.Close()
	}
	began := time.Now()
	resp := b.serveLogin(b.t.Context(), connFrom{conn, host}, &pb.JoinRequest{IdToken: token}, false)
	if accepted := resp.GetRefusal() == ""; accepted != (token == "good") || resp.GetElsewhere() {
		b.t.Errorf("token %q: %v", token, resp)
	}
	return time.Since(began)
}

// flood sends n bad tokens at once from host 1. The returned function waits for them, and returns their sorted durations.
func (b *floodFixture) flood(n int) func() []time.Duration {
	var clients sync.WaitGroup
	took := make([]time.Duration, n)
	for i := range took {
		clients.Go(func() { took[i] = b.send(1, "bad") })
	}
	synctest.Wait()
	return func() []time.Duration {
		clients.Wait()
		slices.Sort(took)
		return took
	}
}

func TestLogin_refusalsArePaced(t *testing.T) {
	withFloodFixture(t, func(t *testing.T, b *floodFixture) {
		finish := b.flood(200)
		if took := b.send(1, "good"); took != 0 {
			t.Errorf("a good token from the address of the flood waited %v", took)
		}
		if took := b.send(2, "bad"); took > 3*refusalInterval {
			t.Errorf("a refusal for another address waited %v", took)
		}
		for i, took := range finish() {
			if earliest := min(time.Duration(i+1)*refusalInterval, maxRefusalDelay); took < earliest || took > maxRefusalDelay {
				t.Fatalf("refusal %d came after %v, want %v to %v", i+1, took, earliest, maxRefusalDelay)
			}
		}
	})
}

func TestLogin_crowdedPortRefusesAtOnce(t *testing.T) {
	withFloodFixture(t, func(t *testing.T, b *floodFixture) {
		b.o.Crowded = func(net.Conn) bool { return true }
		if took := b.send(1, "bad"); took != 0 {
			t.Errorf("the refusal kept its connection for %v", took)
		}
	})
}

func TestLogin_closedConnectionEndsDelay(t *testing.T) {
	withFloodFixture(t, func(t *testing.T, b *floodFixture) {
		b.disconnected = true
		if took := b.send(1, "bad"); took != 0 {
			t.Errorf("the refusal kept its closed connection for %v", took)
		}
	})
}

func TestLogin_sourcesTakeTurns(t *testing.T) {
	withFloodFixture(t, func(t *testing.T, b *floodFixture) {
		b.checkTime = 100 * time.Millisecond
		finish := b.flood(200)
		if took := b.send(2, "good"); took > 2*b.checkTime {
			t.Errorf("a login from another address took %v", took)
		}
		finish()
	})
}
