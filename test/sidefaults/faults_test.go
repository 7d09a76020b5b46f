package sidefaults

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

type fault string

const (
	missing    fault = "missing"    // a service refuses connections
	empty      fault = "empty"      // a zone has no records
	unreadable fault = "unreadable" // a service denies access
	full       fault = "full"
	hanging    fault = "hanging"
	taken      fault = "taken" // another process listens on the port
)

// A target injects the cell's fault into one thing, and returns how to repair it. The methods in this file create
// such things, and register their targets under the name of a row.
type target func() (repair func())

func (c *cell) must(err error) {
	c.t.Helper()
	testkit.Must(c.t, err)
}

// path does not contain the name literally, so that no report matches because of a path.
func (c *cell) path(name string) string {
	return filepath.Join(c.home, strings.NewReplacer("-", "_", ":", "_").Replace(name))
}

func (c *cell) giveToMember(path string) { c.must(os.Chown(path, nobody, nobody)) }

func (c *cell) writeFile(path string, content []byte) {
	c.must(os.WriteFile(path, content, 0o700))
	c.giveToMember(path)
}

func (c *cell) file(name string, content []byte) string {
	path := c.path(name)
	c.writeFile(path, content)
	c.targets[name] = func() func() { return c.breakFile(path) }
	return path
}

// fileFlag sets a flag to a new file.
func (c *cell) fileFlag(flag string, content []byte) { c.flags[flag] = c.file(flag, content) }

// breakFile makes a file hang by replacing it with a named pipe.
func (c *cell) breakFile(path string) (repair func()) {
	if c.fault == unreadable {
		return c.deny(path)
	}

	moveBack := c.moveAway(path)
	switch c.fault {
	case empty:
		c.writeFile(path, nil)
	case hanging:
		return c.makePipe(path, moveBack)
	}
	return moveBack
}

func (c *cell) makePipe(path string, moveBack func()) (repair func()) {
	c.must(syscall.Mkfifo(path, 0o600))
	c.giveToMember(path)
	open := sync.OnceValue(func() *os.File {
		pipe, err := os.OpenFile(path, os.O_RDWR, 0)
		c.must(err)
		return pipe
	})
	if c.hangOnRead {
		open()
	}

	return func() {
		pipe := open() // opening and closing it releases the calls that wait
		moveBack()
		c.must(pipe.Close())
	}
}

func (c *cell) deny(path string) (repair func()) {
	c.must(os.Chmod(path, 0))
	return func() { c.must(os.Chmod(path, 0o700)) }
}

func (c *cell) moveAway(path string) (repair func()) {
	c.must(os.Rename(path, path+".away"))
	return func() { c.must(os.Rename(path+".away", path)) }
}

// script creates a command.
func (c *cell) script(name, line string) string {
	const shell = "#!/bin/sh\n"
	path := c.file(name, []byte(shell+line))
	if c.fault == hanging {
		c.targets[name] = func() func() {
			moveBack := c.moveAway(path)
			c.writeFile(path, []byte(shell+`while [ -e "$0.away" ]; do sleep 1; done; exit 1`))
			return moveBack
		}
	}
	return path
}

// directory creates a directory. Like the mount point of a share, the member cannot create it again.
func (c *cell) directory(name string) string {
	path := c.path(name)
	c.must(os.Mkdir(path, 0o700))

	switch {
	case name != c.name():
	case c.fault == missing:
		c.targets[name] = func() func() { return c.moveAway(path) }
	case c.fault == empty:
		c.targets[name] = func() func() { return c.emptyDirectory(path) }
	case c.fault == unreadable:
		c.targets[name] = func() func() { return c.deny(path) }
	case c.fault == full:
		c.targets[name] = c.mountSmallDisk(path)
	case c.fault == hanging:
		c.targets[name] = c.mountFaultyDisk(path)
	}

	c.giveToMember(path)
	return path
}

// emptyDirectory returns the contents only to a member that refuses to start without them.
func (c *cell) emptyDirectory(path string) (repair func()) {
	moveBack := c.moveAway(path)
	c.must(os.Mkdir(path, 0o700))
	c.giveToMember(path)

	return func() {
		if c.refuses != "" {
			c.must(os.RemoveAll(path))
			moveBack()
		}
	}
}

func (c *cell) mountSmallDisk(path string) target {
	const size = 8 << 20
	resize := func(to string) { testproc.Run(c.t, c.home, "mount", "-o", "remount,size="+to, path) }
	testproc.Run(c.t, c.home, "mount", "-t", "tmpfs", "-o", "mode=0700,size=1g", "tmpfs", path)
	c.t.Cleanup(func() { testproc.Run(c.t, c.home, "umount", "--lazy", path) })

	return func() func() {
		resize(strconv.Itoa(size)) // so that filling it takes little memory
		filler := filepath.Join(path, "filler")
		if err := os.WriteFile(filler, make([]byte, size+1), 0o600); !errors.Is(err, syscall.ENOSPC) {
			c.t.Fatalf("the disk is not full: %v", err)
		}
		return func() { resize("1g") }
	}
}

func (c *cell) mountFaultyDisk(path string) target {
	program, err := c.faultfs()
	c.must(err)
	disk, err := faultdisk.Start(program, path+".backing", path)
	c.must(err)
	c.t.Cleanup(func() { c.must(disk.Close()) })

	do := func(command string) {
		_, err := disk.Do(command)
		c.must(err)
	}
	return func() func() {
		do("hang all")
		return func() { do("release") }
	}
}

// port reserves an address for the member to listen on.
func (c *cell) port(name string) string {
	addr := testkit.Addr(c.t)
	c.targets[name] = func() func() { return c.serve(addr, nil, http.NotFoundHandler()) }
	return addr
}

// service starts an HTTP server, and returns its URL. config is nil for plaintext.
func (c *cell) service(name string, config *tls.Config, handler http.Handler) string {
	addr := testkit.Addr(c.t)
	stop := c.serve(addr, config, handler)

	c.targets[name] = func() func() {
		stop()
		if c.fault != missing {
			stop = c.serve(addr, config, http.HandlerFunc(c.respondWithFault))
		}
		return func() {
			stop()
			c.serve(addr, config, handler)
		}
	}

	if config == nil {
		return "http://" + addr
	}
	return "https://" + addr
}

func (c *cell) respondWithFault(w http.ResponseWriter, r *http.Request) {
	switch c.fault {
	case unreadable:
		w.WriteHeader(http.StatusForbidden)
	case full:
		w.WriteHeader(http.StatusInsufficientStorage)
	case hanging:
		<-r.Context().Done()
	}
}

// bind retries, because a child that another cell is starting holds a closed socket until it executes its program.
func (c *cell) bind(listen func() error) { c.must(testproc.Poll(startTimeout, listen)) }

func (c *cell) serve(addr string, config *tls.Config, handler http.Handler) (stop func()) {
	var listener net.Listener
	c.bind(func() (err error) {
		listener, err = net.Listen("tcp", addr)
		return err
	})
	if config != nil {
		listener = tls.NewListener(listener, config)
	}

	server := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}
	ctx, cancel := context.WithCancel(c.t.Context())
	server.BaseContext = func(net.Listener) context.Context { return ctx }
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener) // it returns an error when it is closed
	}()

	stop = func() {
		_ = server.Close() // it may be closed already
		cancel()
		<-done
	}
	c.t.Cleanup(stop)
	return stop
}

// nameServer serves the records of the domain, and returns its address. It is the target of the cell's row.
func (c *cell) nameServer(records ...dnssrv.Record) string {
	addr := testkit.Addr(c.t)
	var current io.Closer
	serve := func(records []dnssrv.Record) {
		server, err := dnssrv.NewServer(domain, records, zerolog.Nop())
		c.must(err)
		c.bind(func() error { return server.Listen(addr) })
		current = server
	}
	stop := func() {
		if current != nil {
			c.must(current.Close())
			current = nil
		}
	}
	serve(records)
	c.t.Cleanup(stop)

	c.targets[c.name()] = func() func() {
		stop()
		switch c.fault {
		case empty:
			serve(nil)
		case hanging:
			c.bind(func() (err error) {
				current, err = net.ListenPacket("udp", addr)
				return err
			})
		}
		return func() {
			stop()
			serve(records)
		}
	}
	return addr
}
