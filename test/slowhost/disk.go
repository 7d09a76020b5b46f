//go:build linux

package slowhost

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// pollMillis bounds how long a Disk takes to notice that its Network is closed.
const pollMillis = 100

// Disk decides how long the syncs of a host take.
type Disk struct {
	listener int // see seccomp_unotify(2)
	syncs    atomic.Int64

	mu          sync.Mutex
	syncTime    time.Duration
	pausedUntil time.Time
}

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte
}

// success is the kernel's struct seccomp_notif_resp for a call that returns 0.
type success struct {
	id uint64
	_  [16]byte
}

// SetSyncTime sets the duration of each further sync.
func (d *Disk) SetSyncTime(syncTime time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncTime = syncTime
}

// Pause blocks further syncs until the duration has passed. It returns immediately.
func (d *Disk) Pause(duration time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pausedUntil = time.Now().Add(duration)
}

// Syncs returns the number of syncs so far.
func (d *Disk) Syncs() int64 { return d.syncs.Load() }

// delay returns the duration of a sync that starts now.
func (d *Disk) delay() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return max(d.syncTime, time.Until(d.pausedUntil))
}

// intercept installs the filter for the calling thread and its future children.
func (d *Disk) intercept() error {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	// Without the second flag, each signal would restart a sync and its delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("install a seccomp filter, which needs Linux 5.19: %w", errno)
	}
	d.listener = int(fd)
	return nil
}

// serve completes each sync after its delay.
func (d *Disk) serve(ctx context.Context) {
	defer unix.Close(d.listener)
	var pending sync.WaitGroup
	defer pending.Wait()

	for ctx.Err() == nil {
		var call notification
		if !d.readable() || !d.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) {
			continue
		}

		d.syncs.Add(1)
		pending.Go(func() {
			wait.For(ctx, d.delay())
			d.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&success{id: call.id}))
		})
	}
}

// readable waits briefly for a notification.
func (d *Disk) readable() bool {
	fds := []unix.PollFd{{Fd: int32(d.listener), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, pollMillis)
	return err == nil && fds[0].Revents&unix.POLLIN != 0
}

// ioctl reports whether a request succeeded. It fails if a signal has interrupted the sync.
func (d *Disk) ioctl(request uintptr, argument unsafe.Pointer) bool {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(d.listener), request, uintptr(argument))
		if errno != unix.EINTR {
			return errno == 0
		}
	}
}
