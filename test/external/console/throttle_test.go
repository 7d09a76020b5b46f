package console_test

import (
	"bufio"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

// throttle relays connections to a member. It holds up the gRPC connections that have sent more than a number of
// bytes, and so stops a large revert midway. The page's own requests pass.
type throttle struct {
	*member // as reached through the throttle
	release func()
}

func startThrottle(t *testing.T, m *member, limit int64) *throttle {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	var relays sync.WaitGroup
	t.Cleanup(func() {
		release()
		listener.Close()
		relays.Wait()
	})

	relay := func(from net.Conn) {
		defer from.Close()
		to, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(m.url, "http://"))
		if err != nil {
			return
		}
		defer to.Close()
		relays.Go(func() { _, _ = io.Copy(from, to) })

		requests := bufio.NewReader(from)
		if preface, _ := requests.Peek(len("PRI")); string(preface) == "PRI" {
			if _, err := io.CopyN(to, requests, limit); err != nil {
				return
			}
			<-released
		}
		_, _ = io.Copy(to, requests)
	}
	relays.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { relay(conn) })
		}
	})

	throttled := *m
	throttled.clientFlags = []string{"--endpoints", "http://" + listener.Addr().String()}
	return &throttle{member: &throttled, release: release}
}
