package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// node is a file or directory. Operations without a method here, above all reads, go directly
// to BACKING.
type node struct {
	*fs.LoopbackNode
	d   *disk
	gen int // generation of its mount
}

// WrapChild makes the same faults apply to every node below this one.
func (n *node) WrapChild(_ context.Context, ops fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{LoopbackNode: ops.(*fs.LoopbackNode), d: n.d, gen: n.gen}
}

func (n *node) relative() string { return n.Path(n.Root()) }

// backingPath returns the path in BACKING of a name in this directory.
func (n *node) backingPath(name string) string { return filepath.Join(n.d.tree, n.relative(), name) }

// enter applies the faults to an operation on this node, or on a name in it.
func (n *node) enter(ctx context.Context, k kind, name string) syscall.Errno {
	return n.d.enter(operation{ctx: ctx, kind: k, path: filepath.Join(n.relative(), name), gen: n.gen})
}

// createName performs an operation that creates a name.
func (n *node) createName(ctx context.Context, name string, do func() (*fs.Inode, syscall.Errno)) (child *fs.Inode, errno syscall.Errno) {
	if errno := n.enter(ctx, kindName, name); errno != 0 {
		return nil, errno
	}
	errno = n.d.change(n.gen, func() syscall.Errno {
		if child, errno = do(); errno != 0 {
			return errno
		}
		return n.d.recordCreate(n.backingPath(name))
	})
	return child, errno
}

func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.createName(ctx, name, func() (*fs.Inode, syscall.Errno) { return n.LoopbackNode.Mkdir(ctx, name, mode, out) })
}

func (n *node) Mknod(ctx context.Context, name string, mode, rdev uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.createName(ctx, name, func() (*fs.Inode, syscall.Errno) { return n.LoopbackNode.Mknod(ctx, name, mode, rdev, out) })
}

func (n *node) Symlink(ctx context.Context, target, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.createName(ctx, name, func() (*fs.Inode, syscall.Errno) { return n.LoopbackNode.Symlink(ctx, target, name, out) })
}

func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.createName(ctx, name, func() (*fs.Inode, syscall.Errno) { return n.LoopbackNode.Link(ctx, target, name, out) })
}

//nolint:unparam // the interface is go-fuse's
func (n *node) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (child *fs.Inode, h fs.FileHandle, _ uint32, errno syscall.Errno) {
	if errno := n.enter(ctx, kindName, name); errno != 0 {
		return nil, nil, 0, errno
	}
	errno = n.d.change(n.gen, func() syscall.Errno {
		_, err := os.Lstat(n.backingPath(name))
		var errno syscall.Errno
		if child, h, _, errno = n.LoopbackNode.Create(ctx, name, flags, mode, out); errno != 0 {
			return errno
		}
		h = &file{LoopbackFile: h.(*fs.LoopbackFile), n: child.Operations().(*node)}
		if errors.Is(err, os.ErrNotExist) {
			return n.d.recordCreate(n.backingPath(name))
		}
		return 0
	})
	return child, h, 0, errno
}

func (n *node) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	h, out, errno := n.LoopbackNode.Open(ctx, flags)
	if errno != 0 {
		return nil, 0, errno
	}
	return &file{LoopbackFile: h.(*fs.LoopbackFile), n: n}, out, 0
}

func (n *node) Unlink(ctx context.Context, name string) syscall.Errno {
	if errno := n.enter(ctx, kindName, name); errno != 0 {
		return errno
	}
	return n.d.change(n.gen, func() syscall.Errno { return n.d.unlink(n.backingPath(name)) })
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	if errno := n.enter(ctx, kindName, name); errno != 0 {
		return errno
	}
	return n.d.change(n.gen, func() syscall.Errno { return n.d.rmdir(n.backingPath(name)) })
}

// renameNoReplace is the flag of renameat2. Exchanging two names is not supported.
const renameNoReplace = 1

func (n *node) Rename(ctx context.Context, name string, newParent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	if errno := n.enter(ctx, kindName, name); errno != 0 {
		return errno
	}
	other, ok := newParent.(*node)
	if !ok {
		return syscall.EXDEV
	}
	if flags&^renameNoReplace != 0 {
		return syscall.EINVAL
	}
	return n.d.change(n.gen, func() syscall.Errno {
		if _, err := os.Lstat(other.backingPath(newName)); err == nil && flags == renameNoReplace {
			return syscall.EEXIST
		}
		return n.d.rename(n.backingPath(name), other.backingPath(newName))
	})
}

// Setattr handles truncations.
func (n *node) Setattr(ctx context.Context, h fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	size, ok := in.GetSize()
	if !ok {
		return n.LoopbackNode.Setattr(ctx, inner(h), in, out)
	}

	if errno := n.enter(ctx, kindWrite, ""); errno != 0 {
		return errno
	}
	return n.d.change(n.gen, func() syscall.Errno {
		f, err := n.reopen(h, os.O_RDWR)
		if err != nil {
			return errnoOf(err)
		}
		defer f.Close()
		if errno := n.d.resize(int(f.Fd()), int64(size)); errno != 0 {
			return errno
		}
		return n.LoopbackNode.Setattr(ctx, inner(h), in, out)
	})
}

// Fsync handles fsync and fdatasync of a file, and fsync of a directory.
func (n *node) Fsync(ctx context.Context, h fs.FileHandle, flags uint32) syscall.Errno {
	if errno := n.enter(ctx, kindSync, ""); errno != 0 {
		return errno
	}
	f, err := n.reopen(h, os.O_RDONLY)
	if err != nil {
		return errnoOf(err)
	}
	defer f.Close()
	sync := syscall.Fsync
	if flags&dataOnly != 0 {
		sync = syscall.Fdatasync
	}
	if err := sync(int(f.Fd())); err != nil {
		return errnoOf(err)
	}
	return n.d.change(n.gen, func() syscall.Errno { return n.d.markSynced(int(f.Fd())) })
}

// dataOnly is FUSE_FSYNC_FDATASYNC.
const dataOnly = 1

// reopen opens the file in BACKING again, even if its name is gone.
func (n *node) reopen(h fs.FileHandle, flag int) (*os.File, error) {
	if own, ok := h.(*file); ok {
		return os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", own.fd()), flag, 0)
	}
	return os.OpenFile(n.backingPath(""), flag, 0)
}

// Statfs returns the configured free space.
func (n *node) Statfs(ctx context.Context, out *fuse.StatfsOut) syscall.Errno {
	errno := n.LoopbackNode.Statfs(ctx, out)
	n.d.mu.Lock()
	defer n.d.mu.Unlock()
	if space := n.d.faults.space; errno == 0 && space != nil {
		used := out.Blocks - out.Bfree
		out.Bfree = uint64(*space) / uint64(max(out.Bsize, 1))
		out.Bavail = out.Bfree
		out.Blocks = used + out.Bfree
	}
	return errno
}

// CopyFileRange is not supported, so the kernel reads and writes instead.
func (n *node) CopyFileRange(context.Context, fs.FileHandle, uint64, *fs.Inode, fs.FileHandle, uint64, uint64, uint64) (uint32, syscall.Errno) {
	return 0, syscall.ENOSYS
}

// OpendirHandle makes the sync of a directory call Fsync.
func (n *node) OpendirHandle(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	h, out, errno := n.LoopbackNode.OpendirHandle(ctx, flags)
	if errno != 0 {
		return nil, 0, errno
	}
	return &directory{h.(stream)}, out, 0
}

// stream has the methods that reading an open directory needs.
type stream interface {
	fs.FileReaddirenter
	fs.FileSeekdirer
	fs.FileReleasedirer
}

type directory struct{ stream }
