package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
)

// blockSize is the unit in which a crash loses a file's contents.
const blockSize = 4096

// content has a file's contents at its last sync, as differences from its present contents.
type content struct {
	f         *os.File // in BACKING, for reading and writing; keeps the inode from being reused
	size      int64    // at the last sync
	oldBlocks map[int64][]byte
	// was has the blocks that changed since then, with their old contents, cut at size. A block
	// beyond size has none.
}

// crashRand decides at random what survives a crash.
type crashRand struct{ *rand.Rand }

func newCrashRand(seed uint64) *crashRand { return &crashRand{rand.New(rand.NewPCG(seed, seed))} }

// content returns the record of an open file, and creates it if it is missing. The caller holds
// mu.
func (d *disk) content(fd int, ino uint64) (*content, error) {
	if c := d.files[ino]; c != nil {
		return c, nil
	}
	// The descriptor itself may be write-only, and the file's name may be gone.
	f, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	c := &content{f: f, size: info.Size(), oldBlocks: map[int64][]byte{}}
	d.files[ino] = c
	return c, nil
}

// saveBlocks stores the old contents of n bytes at off before they change.
func (c *content) saveBlocks(off, n int64) error {
	for b := off / blockSize; b*blockSize < off+n; b++ {
		if _, ok := c.oldBlocks[b]; ok {
			continue
		}
		held := make([]byte, min(max(c.size-b*blockSize, 0), blockSize))
		if _, err := c.f.ReadAt(held, b*blockSize); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		c.oldBlocks[b] = held
	}
	return nil
}

// saveTail stores the contents that a truncation to size removes.
func (c *content) saveTail(size int64) error { return c.saveBlocks(size, max(c.size-size, 0)) }

// markSynced records that the current contents are durable. The kernel blocks writes to a file during its sync.
func (c *content) markSynced() error {
	info, err := c.f.Stat()
	if err == nil {
		c.size = info.Size()
		clear(c.oldBlocks)
	}
	return err
}

// revertContents returns every file to its last sync, or to a random state between that and the
// present.
func (d *disk) revertContents(ch *crashRand) error {
	var errs []error
	for _, ino := range slices.Sorted(maps.Keys(d.files)) {
		c := d.files[ino]
		errs = append(errs, c.revert(ch), c.f.Close())
	}
	clear(d.files)
	return errors.Join(errs...)
}

func (c *content) revert(ch *crashRand) error {
	info, err := c.f.Stat()
	if err != nil {
		return err
	}

	now := info.Size()
	size := c.size
	if ch != nil {
		size = ch.size(c.size, now)
	}

	for _, b := range slices.Sorted(maps.Keys(c.oldBlocks)) {
		if ch != nil && b*blockSize < now && ch.IntN(2) == 0 {
			continue // the block reached the disk
		}
		held := make([]byte, blockSize)
		copy(held, c.oldBlocks[b])
		if _, err := c.f.WriteAt(held, b*blockSize); err != nil {
			return err
		}
	}

	// The writes above may have extended the file.
	return c.f.Truncate(size)
}

// size returns the size of a file after a crash.
func (ch *crashRand) size(synced, now int64) int64 {
	switch ch.IntN(3) {
	case 0:
		return synced
	case 1:
		return now
	}
	if first, last := synced/blockSize+1, now/blockSize; last >= first {
		return (first + ch.Int64N(last-first+1)) * blockSize
	}
	return synced
}

// inode returns a file's inode number in BACKING, and its size.
func inode(fd int) (ino uint64, size int64, errno syscall.Errno) {
	var st syscall.Stat_t
	if err := syscall.Fstat(fd, &st); err != nil {
		return 0, 0, errnoOf(err)
	}
	return st.Ino, st.Size, 0
}

// errnoOf returns the number in an error of package os or syscall.
func errnoOf(err error) syscall.Errno {
	var errno syscall.Errno
	switch {
	case err == nil:
		return 0
	case errors.As(err, &errno):
		return errno
	}
	return syscall.EIO
}
