package tcpconn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// maxRawBytes is the size limit in bytes for system calls that bypass the Go scheduler. The garbage collector may have
// to wait for such a call.
const maxRawBytes = 64 << 10

// A Conn is a TCP connection. Its methods behave like those of net.TCPConn.
type Conn struct {
	*net.TCPConn
	sys     syscall.RawConn
	in, out transfer
}

// A transfer holds argument and results of one direction's system call, so that a call allocates nothing.
type transfer struct {
	mu   sync.Mutex
	call func(fd uintptr) (done bool)
	p    []byte
	n    int
	err  error
}

// Wrap returns a *Conn for a TCP connection, and any other connection as it is.
func Wrap(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	sys, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}

	c := &Conn{TCPConn: tcp, sys: sys}
	c.in.call = func(fd uintptr) bool { return c.in.try(read, fd) }
	c.out.call = func(fd uintptr) bool {
		c.out.try(write, fd)
		return true // false would block until the socket is writable
	}
	return c
}

// try makes a system call. It returns false if the socket has no data, or no room.
func (t *transfer) try(call func(fd int, p []byte) (int, error), fd uintptr) bool {
	n, err := call(int(fd), t.p)
	for errors.Is(err, syscall.EINTR) {
		n, err = call(int(fd), t.p)
	}
	if errors.Is(err, syscall.EAGAIN) {
		return false
	}
	t.n = max(n, 0)
	t.err = err
	return true
}

// run transfers p by one of RawConn's methods. op names it in errors, which are those of package net.
// t.mu is held.
func (c *Conn) run(t *transfer, op string, rawIO func(func(uintptr) bool) error, p []byte) (int, error) {
	t.p = p
	t.n = 0
	t.err = nil
	err := rawIO(t.call)
	t.p = nil

	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		opErr.Op = op
	} else if t.err != nil {
		err = &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, t.err)}
	}
	return t.n, err
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	if len(p) == 0 || len(p) > maxRawBytes {
		return c.TCPConn.Read(p)
	}
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	n, err := c.run(&c.in, "read", c.sys.Read, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (n int, err error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if len(p) <= maxRawBytes {
		if n, err = c.run(&c.out, "write", c.sys.Write, p); n == len(p) || err != nil {
			return n, err
		}
	}
	written, err := c.TCPConn.Write(p[n:])
	return n + written, err
}

// TryWrite writes as much of p as the socket has room for, up to 64 KiB. It waits only for another write.
func (c *Conn) TryWrite(p []byte) (int, error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return c.run(&c.out, "write", c.sys.Write, p[:min(len(p), maxRawBytes)])
}
