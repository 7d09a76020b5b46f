//go:build linux

package rig

import (
	"context"
	"net"
	"sync"
)

// relays are listeners that copy the data of each connection to and from another one.
type relays struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// gate blocks while data must not pass. toServer is its direction.
type gate func(toServer bool)

func newRelays() *relays {
	r := &relays{}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// listen opens a port on loopback, and returns its address. dial opens the other connection for each
// one that is accepted. The gate may be nil.
func (r *relays) listen(dial func(ctx context.Context, client net.Conn) (net.Conn, gate, error)) (string, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(r.ctx, func() { ln.Close() })

	r.wg.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			r.wg.Go(func() {
				defer client.Close()
				if server, pass, err := dial(r.ctx, client); err == nil {
					r.join(client, server, pass)
				}
			})
		}
	})

	return ln.Addr().String(), nil
}

func (r *relays) join(client, server net.Conn, pass gate) {
	hangUp := func() {
		client.Close()
		server.Close()
	}
	defer context.AfterFunc(r.ctx, hangUp)()

	pump := func(from, to net.Conn) {
		defer hangUp()
		buf := make([]byte, 32<<10)
		for {
			n, err := from.Read(buf)
			if pass != nil {
				pass(to == server) // a partition also hides that a connection was closed
			}
			if _, failed := to.Write(buf[:n]); err != nil || failed != nil {
				return
			}
		}
	}

	r.wg.Go(func() { pump(server, client) })
	pump(client, server)
}

func (r *relays) close() {
	r.cancel()
	r.wg.Wait()
}
