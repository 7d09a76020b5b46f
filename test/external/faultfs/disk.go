package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// errStaleMount is returned for an operation on a mount from before a crash.
const errStaleMount = syscall.EIO

// disk is the state behind the mount. Every change to BACKING holds mu.
type disk struct {
	options
	tree, unlinkedDir string // below BACKING: the visible files, and unlinked files that a crash may restore

	mu        sync.Mutex
	gen       int           // generation of the present mount; operations on older ones fail with errStaleMount
	unmounted chan struct{} // closed when the present mount ends
	changed   chan struct{} // closed and replaced when the faults change
	faults    faults
	count     int64 // number of changes and syncs since the start
	server    *fuse.Server

	files         map[uint64]*content // by inode: files with contents that a crash may lose
	nameChanges   []nameChange        // changes of names that a crash may undo, in order
	unlinkedCount int                 // number of paths allocated for unlinked files so far
}

// options are the arguments of the command line.
type options struct {
	backing, mountpoint string
	forget              bool
	strictNames         bool
}

// newDisk prepares BACKING.
func newDisk(o options) (*disk, error) {
	d := &disk{
		options: o, tree: filepath.Join(o.backing, "tree"), unlinkedDir: filepath.Join(o.backing, "grave"),
		changed: make(chan struct{}), files: map[uint64]*content{},
	}
	// Files that an earlier process unlinked stay unlinked.
	if err := os.RemoveAll(d.unlinkedDir); err != nil {
		return nil, err
	}
	for _, dir := range []string{d.tree, d.unlinkedDir, o.mountpoint} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// operation is one request of the kernel to which faults apply.
type operation struct {
	ctx  context.Context
	kind kind
	path string // relative to the mount point
	gen  int    // generation of its mount
}

// enter counts an operation and applies the faults: the operation may have to wait, and it may
// fail.
func (d *disk) enter(op operation) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count++
	d.faults.recordStart(d.count)
	if errno := d.waitWhileHung(op); errno != 0 {
		return errno
	}
	if errno := d.faults.failure(op); errno != 0 {
		return errno
	}
	return d.delay(op)
}

// change makes a change to BACKING, unless the mount of the request has ended.
func (d *disk) change(gen int, do func() syscall.Errno) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if gen != d.gen {
		return errStaleMount
	}
	return do()
}

// crash ends the mount, loses data that was not synced, and mounts again. With a nil choice it
// loses everything that can be lost.
func (d *disk) crash(c *crashRand) error {
	if !d.forget {
		return errors.New("crash: start with -forget")
	}
	d.unmount()
	d.mu.Lock()
	err := errors.Join(d.revertContents(c), d.revertNames(c))
	d.faults = faults{}
	d.mu.Unlock()
	if err != nil {
		return fmt.Errorf("crash: %w", err)
	}
	return d.mount()
}
