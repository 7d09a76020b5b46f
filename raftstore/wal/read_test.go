package wal

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// readHookDisk is a disk that calls a function before each read.
type readHookDisk struct {
	*memoryDisk
	before func()
}

func (b *readHookDisk) GetLog(index uint64, l *raft.Log) error {
	b.before()
	return b.memoryDisk.GetLog(index, l)
}

// An entry may be replaced while it is read, because a deposed leader may still replicate. That
// is not damage, and the process continues.
func TestLog_replacedWhileRead(t *testing.T) {
	b := &readHookDisk{newMemoryDisk(), func() {}}
	s := openMemory(t, b, true)
	s.cache.limit = 0 // what is durable is read from the disk
	s.fatal = func(err error) { t.Errorf("fatal error: %v", err) }
	must(t, s.StoreLogs(entries(1, 9, 1)))
	must(t, s.Flush(s.last.Load(), nil))

	b.before = func() { // the reader has seen that the log holds the entry
		b.before = func() {}
		if err := s.DeleteRange(4, 9); err != nil {
			t.Error(err)
		}
		b.setHooks(func(string) time.Duration { return 100 * time.Millisecond }, nil)
		if err := s.StoreLogs(entries(4, 9, 2)); err != nil {
			t.Error(err)
		}
	}

	var l raft.Log
	if err := s.GetLog(7, &l); err != nil || l.Index != 7 || l.Term != 2 {
		t.Errorf("read entry %d of term %d: %v", l.Index, l.Term, err)
	}
}
