package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// dirStallTimeout is how long a directory may make no progress, unless the caller allows less. A disk may have to
// spin up, or a share to fail over.
const dirStallTimeout = time.Minute

// guard runs an operation on the directory, which may be on a mount that hangs. It abandons the operation if that
// stalls, or if ctx ends.
func (d directory) guard(ctx context.Context, operation func(context.Context) error) error {
	ctx, stop := withStallTimeout(ctx, dirStallTimeout)
	defer stop()
	_, err := outage.Call(ctx, d.path, func() (struct{}, error) { return struct{}{}, operation(ctx) })
	return err
}

// A gate keeps an abandoned operation from using its caller's reader or callback.
type gate struct {
	mu     sync.Mutex
	closed bool
}

// do calls f, unless the gate is closed.
func (g *gate) do(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		f()
	}
}

func (g *gate) close() { g.do(func() { g.closed = true }) }

// guardWrite is guard for an operation that stores what it reads.
func (d directory) guardWrite(ctx context.Context, from io.Reader, write func(context.Context, io.Reader) error) error {
	var caller gate
	defer caller.close()
	gated := readerFunc(func(p []byte) (n int, err error) {
		err = os.ErrClosed
		caller.do(func() { n, err = from.Read(p) })
		return n, err
	})
	return d.guard(ctx, func(ctx context.Context) error { return write(ctx, withProgress(ctx, gated)) })
}

func (d directory) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	f := &guardedFile{ctx: ctx, dir: d}
	err := d.guard(ctx, func(ctx context.Context) (err error) {
		f.file, err = os.Open(filepath.Join(d.path, name))
		if err == nil && ctx.Err() != nil {
			return errors.Join(context.Cause(ctx), f.file.Close())
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// readAheadBytes is how much one guarded read asks for.
const readAheadBytes = 64 << 10

// guardedFile reads a file of a directory. It has its own buffer, which an abandoned read may still fill.
type guardedFile struct {
	ctx    context.Context
	dir    directory
	file   *os.File
	buffer [readAheadBytes]byte
	unread []byte
	err    error // ends all reading
}

func (f *guardedFile) Read(p []byte) (int, error) {
	if f.err == nil && len(f.unread) == 0 {
		var n int
		n, f.err = outage.Within(f.ctx, dirStallTimeout, f.dir.path, func() (int, error) { return f.file.Read(f.buffer[:]) })
		f.unread = f.buffer[:n]
	}
	n := copy(p, f.unread)
	f.unread = f.unread[n:]
	return n, f.err
}

func (f *guardedFile) Close() error {
	err := f.dir.guard(f.ctx, func(context.Context) error { return f.file.Close() })
	if errors.Is(err, outage.ErrHung) {
		go func() { _ = f.file.Close() }() // guard may not have started it, and then opens no more files either
	}
	return err
}
