package durable

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// birthTime returns when a file was created, in nanoseconds since 1970, or 0 if that is unknown.
func birthTime(f *os.File) int64 {
	var s unix.Statx_t
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &s); err != nil || s.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return time.Unix(s.Btime.Sec, int64(s.Btime.Nsec)).UnixNano()
}
