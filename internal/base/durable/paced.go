package durable

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// unsyncedLimit is how many bytes SyncAsWritten lets wait for the disk.
const unsyncedLimit = 4 << 20

// A SyncWriter is a file.
type SyncWriter interface {
	io.Writer
	Sync() error
}

// SyncAsWritten returns a writer for a large file, which syncs after every few megabytes. Otherwise the file's dirty pages
// fill the memory of a container, and the kernel stalls all of its threads until it has written them. The caller still
// syncs the file at the end.
func SyncAsWritten(f SyncWriter) io.Writer { return &syncingWriter{file: f} }

type syncingWriter struct {
	file     SyncWriter
	unsynced int
}

func (w *syncingWriter) Write(p []byte) (int, error) {
	n, err := w.file.Write(p)
	w.unsynced += n
	if err != nil || w.unsynced < unsyncedLimit {
		return n, err
	}

	w.unsynced = 0
	return n, w.file.Sync()
}

// freeStep is how many bytes RemoveGradually frees between two syncs.
const freeStep = 64 << 20

// RemoveGradually removes a large file that nobody needs any more, and frees its space in steps. Freeing gigabytes at once
// holds up the file system's journal for seconds, and with it every sync of the log. A process that still reads the file
// finds it truncated. A file that has another name keeps its content.
func RemoveGradually(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return os.Remove(path)
	}
	defer f.Close()
	if err := os.Remove(path); err != nil {
		return err
	}

	info, err := f.Stat()
	if err != nil || info.Sys().(*syscall.Stat_t).Nlink > 0 {
		return err
	}
	for size := info.Size() - freeStep; size > 0 && err == nil; size -= freeStep {
		err = errors.Join(f.Truncate(size), f.Sync())
	}
	return err
}
