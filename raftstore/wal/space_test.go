package wal

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// The disk is asked for its free space at most once in each interval, and not while it hangs.
func TestLog_lowSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newMemoryDisk()
		s := openMemory(t, disk, true)
		if s.LowSpace() {
			t.Error("a log without a disk reports low space")
		}

		free := int64(scarceBytes)
		queries := 0
		queryErr := error(nil)
		s.space.free = func() (int64, error) {
			queries++
			return free, queryErr
		}

		check := func(step string, want bool, wantQueries int) {
			t.Helper()
			queries = 0
			for range 10 {
				if got := s.LowSpace(); got != want {
					t.Errorf("%s: low %v", step, got)
				}
			}
			if queries != wantQueries {
				t.Errorf("%s: asked %d times", step, queries)
			}
		}

		check("ample", false, 1)
		time.Sleep(scarceCheckInterval)
		check("ample, a moment later", false, 0)

		free = LowSpaceBytes
		time.Sleep(spaceCheckInterval)
		check("enough", false, 1)
		free--
		check("one byte less, at once", false, 0)
		time.Sleep(scarceCheckInterval)
		check("one byte less", true, 1)
		free++
		time.Sleep(spaceCheckInterval)
		check("enough again", false, 1)

		free--
		disk.setHooks(func(string) time.Duration { return time.Minute }, nil)
		must(t, s.StoreLogs(entries(1, 1, 1)))
		time.Sleep(2 * spaceCheckInterval)
		check("the disk hangs", false, 0)
		must(t, s.Flush(s.last.Load(), nil))
		check("the disk recovers", true, 1)

		queryErr = errors.New("no answer")
		time.Sleep(spaceCheckInterval)
		check("it cannot be asked", false, 1)
	})
}

// A log on disk asks the file system for its free space.
func TestOpen_space(t *testing.T) {
	s, err := Open(t.TempDir(), Options{})
	must(t, err)
	defer s.Close()
	if s.Space().Left() <= 0 {
		t.Error("the first of several concurrent writes would have to check the disk, and the others would pass")
	}
	if free, err := s.space.free(); err != nil || free <= 0 || s.LowSpace() != (free < LowSpaceBytes) {
		t.Errorf("%d bytes free: %v", free, err)
	}
}
