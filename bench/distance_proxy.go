package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"time"
)

// A proxy holds at most chunksInTransit reads of chunkBytes for each direction of a connection. That is
// more than the loads send within any round trip, so it does not limit their bandwidth.
const (
	chunkBytes      = 64 << 10
	chunksInTransit = 4096
)

// delayProxy is a TCP proxy that delays all data by a fixed time, in both directions.
type delayProxy struct {
	address string // host:port on which it listens
	cancel  context.CancelFunc
	wg      sync.WaitGroup
}

// startDelayProxy starts a proxy for target on a loopback port. The caller must close it.
func startDelayProxy(ctx context.Context, target string, delay time.Duration) (*delayProxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("start a proxy for %s: %w", target, err)
	}

	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { listener.Close() })
	p := &delayProxy{address: listener.Addr().String(), cancel: cancel}

	p.wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() {
				defer client.Close()
				if server, err := new(net.Dialer).DialContext(ctx, "tcp", target); err == nil {
					joinDelayed(ctx, client, server, delay)
				}
			})
		}
	})
	return p, nil
}

// close closes the listener and all connections.
func (p *delayProxy) close() {
	p.cancel()
	p.wg.Wait()
}

// joinDelayed copies between two connections. When one of them closes, it delivers what that one has
// sent, and closes both.
func joinDelayed(ctx context.Context, a, b net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var copies sync.WaitGroup
	for from, to := range map[net.Conn]net.Conn{a: b, b: a} {
		transit := make(chan chunk, chunksInTransit)
		copies.Go(func() {
			defer close(transit)
			buffer := make([]byte, chunkBytes)
			for {
				n, err := from.Read(buffer)
				if err != nil {
					return
				}
				select {
				case transit <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}:
				case <-ctx.Done():
					return
				}
			}
		})

		copies.Go(func() {
			defer cancel()
			for c := range transit {
				time.Sleep(time.Until(c.due))
				if _, err := to.Write(c.data); err != nil {
					return
				}
			}
		})
	}

	<-ctx.Done()
	a.Close()
	b.Close()
	copies.Wait()
}
