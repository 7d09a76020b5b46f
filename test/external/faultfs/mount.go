package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// cacheTimeout is how long the kernel may cache answers. Every change goes through the kernel, or
// ends the mount.
const cacheTimeout = time.Minute

// mount shows BACKING/tree at the mount point.
func (d *disk) mount() error {
	loop, err := fs.NewLoopbackRoot(d.tree)
	if err != nil {
		return err
	}

	d.mu.Lock()
	d.gen++
	d.unmounted = make(chan struct{})
	root := &node{LoopbackNode: loop.(*fs.LoopbackNode), d: d, gen: d.gen}
	d.mu.Unlock()

	timeout := cacheTimeout
	quiet := log.New(io.Discard, "", 0)
	server, err := fs.Mount(d.mountpoint, root, &fs.Options{
		EntryTimeout: &timeout, AttrTimeout: &timeout, Logger: quiet,
		MountOptions: fuse.MountOptions{
			FsName: d.backing, Name: "faultfs", DirectMountStrict: true, MaxWrite: 1 << 20, Logger: quiet,
			AllowOther: true, // for members that run as another user
		},
	})
	if err != nil {
		return fmt.Errorf("mount %s: %w", d.mountpoint, err)
	}

	d.server = server
	return nil
}

// unmount fails all waiting operations, and unmounts. Operations on files that are still open
// return EIO.
func (d *disk) unmount() {
	d.mu.Lock()
	if d.server == nil {
		d.mu.Unlock()
		return
	}
	d.gen++
	close(d.unmounted)
	d.server = nil
	d.mu.Unlock()
	err := syscall.Unmount(d.mountpoint, 0)
	if errors.Is(err, syscall.EBUSY) {
		err = syscall.Unmount(d.mountpoint, syscall.MNT_DETACH)
	}
	if err != nil {
		printError(fmt.Errorf("unmount %s: %w", d.mountpoint, err))
	}
}
