package wal

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// openMemory opens a log store over a disk and closes it at the end.
func openMemory(t *testing.T, b Disk, async bool) *Log {
	t.Helper()
	s, err := New(b, Options{})
	must(t, err)
	s.async = async
	t.Cleanup(func() { s.Close() })
	return s
}

// entries makes consecutive entries, first to last, of a term.
func entries(first, last, term uint64) []*raft.Log {
	var logs []*raft.Log
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: term, Data: fmt.Append(nil, "entry ", i)})
	}
	return logs
}

// After a failed write the log writes nothing more. It is unknown what the failed write left on
// the disk, and so a later successful sync proves nothing.
func TestLog_failedWriteStays(t *testing.T) {
	b := newMemoryDisk()
	s := openMemory(t, b, false)
	fatal := 0
	s.fatal = func(error) { fatal++ }
	must(t, s.StoreLogs(entries(1, 1, 1)))

	b.setHooks(nil, func(string) error { return syscall.ENOSPC })
	err := s.StoreLogs(entries(2, 2, 1))
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "disk is full") {
		t.Fatalf("written to a full disk: %v", err)
	}

	b.setHooks(nil, nil) // the disk is back
	if err := s.StoreLogs(entries(3, 3, 1)); err == nil {
		t.Error("written after a write that failed")
	}
	if err := s.DeleteRange(1, 1); err == nil {
		t.Error("removed after a write that failed")
	}
	if err := s.AwaitDurable(2, nil); err == nil || s.Durable() != 1 {
		t.Errorf("entry 2 counts as durable: %v, %d", err, s.Durable())
	}
	if err := s.Flush(s.last.Load(), nil); err == nil {
		t.Error("flushed after a write that failed")
	}

	_ = s.Close() // waits for the writer, which tells the process after it has answered the caller
	if fatal != 1 {
		t.Errorf("fatal was called %d times", fatal)
	}
}
