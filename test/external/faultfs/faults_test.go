package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
)

func TestRootDelay_everySyncTakesLonger(t *testing.T) {
	d := mountDisk(t)
	f := open(t, d, "f", os.O_CREATE|os.O_RDWR)
	const delay = 50 * time.Millisecond
	timeOf := func(do func() error) time.Duration {
		began := time.Now()
		must(t, do())
		return time.Since(began)
	}

	do(t, d, "delay", "sync", delay)
	for name, sync := range map[string]func() error{
		"fsync": f.Sync, "fdatasync": func() error { return syscall.Fdatasync(int(f.Fd())) },
	} {
		write(t, f, "x", 0)
		if got := timeOf(sync); got < delay {
			t.Errorf("%s took %v", name, got)
		}
	}

	dir, err := os.Open(d.Path)
	must(t, err)
	defer dir.Close()
	if got := timeOf(dir.Sync); got < delay {
		t.Errorf("the sync of a directory took %v", got)
	}

	do(t, d, "delay", "write", 2*delay)
	if got := timeOf(func() error { _, err := f.WriteAt([]byte("x"), 0); return err }); got < 2*delay {
		t.Errorf("a write took %v", got)
	}

	do(t, d, "release")
	fastest := time.Hour // the best of ten, because the machine may be busy
	for range 10 {
		write(t, f, "x", 0)
		fastest = min(fastest, timeOf(f.Sync))
	}
	if fastest >= delay {
		t.Errorf("a sync still takes %v after release", fastest)
	}
}

func TestRootHang_untilRelease(t *testing.T) {
	d := mountDisk(t)
	f := open(t, d, "f", os.O_CREATE|os.O_RDWR)
	other := open(t, d, "other", os.O_CREATE|os.O_RDWR)

	do(t, d, "hang", "sync", "f")
	write(t, f, "x", 0)
	synced := make(chan error, 1)
	go func() { synced <- f.Sync() }()
	must(t, other.Sync()) // the fault is limited to f
	select {
	case err := <-synced:
		t.Fatalf("the sync returned instead of hanging: %v", err)
	case <-time.After(200 * time.Millisecond):
	}

	do(t, d, "release")
	must(t, awaitEvent(t, "the sync after release", synced))
}

// A process that is killed during a hanging sync exits. With hang-hard, it exits only after release.
func TestRootHang_killedProcess(t *testing.T) {
	for command, exitsAtOnce := range map[string]bool{"hang": true, "hang-hard": false} {
		t.Run(command, func(t *testing.T) {
			d := mountDisk(t, "-forget")
			victim, exited := startVictim(t, filepath.Join(d.Path, "f"))
			testkit.Until(t, "the victim to write", func() bool { return strings.Contains(read(d, "f"), "3\n") })

			do(t, d, command, "sync")
			awaitIdle(t, d)
			must(t, victim.Process.Kill())

			if !exitsAtOnce {
				select {
				case <-exited:
					t.Fatal("the process exited while its sync should hang")
				case <-time.After(300 * time.Millisecond):
				}
				do(t, d, "release")
			}
			awaitEvent(t, "the killed process to exit", exited) // with an error: it was killed
		})
	}
}

// awaitIdle waits until the disk is idle.
func awaitIdle(t *testing.T, d *faultdisk.Disk) {
	t.Helper()
	last := int64(-1)
	testkit.Until(t, "the disk to become idle", func() bool {
		count, err := d.Count()
		must(t, err)
		previous := last
		last = count
		time.Sleep(50 * time.Millisecond) // the polling interval
		return count == previous
	})
}

func TestRootFail_nextAndAll(t *testing.T) {
	d := mountDisk(t)
	f := open(t, d, "f", os.O_CREATE|os.O_RDWR)
	put := func() error { _, err := f.WriteAt([]byte("x"), 0); return err }

	do(t, d, "fail", "write", "EIO", 1)
	if err := put(); !errors.Is(err, syscall.EIO) {
		t.Errorf("write: got %v, want the injected error", err)
	}
	must(t, put())

	do(t, d, "fail", "sync", "EIO")
	for range 3 {
		must(t, put())
		if err := f.Sync(); !errors.Is(err, syscall.EIO) {
			t.Errorf("sync: got %v, want the injected error every time", err)
		}
	}

	do(t, d, "release")
	must(t, f.Sync())

	do(t, d, "fail", "name", "ENOSPC", 1, "dir")
	must(t, os.Mkdir(filepath.Join(d.Path, "other"), 0o700))
	if err := os.Mkdir(filepath.Join(d.Path, "dir"), 0o700); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("mkdir: got %v, want the injected error", err)
	}

	for _, bad := range []string{"fail sync EWHAT", "fail reading EIO", "space -1", "stop 0", "delay sync soon", "dance", "crash 1", "crash"} {
		if answer, err := d.Do(bad); err == nil {
			t.Errorf("invalid command %q returned %q", bad, answer)
		}
	}
}

func TestRootSpace_isUsedUpAndFreed(t *testing.T) {
	d := mountDisk(t)
	do(t, d, "space", 10000)
	free := func() int64 {
		var st syscall.Statfs_t
		must(t, syscall.Statfs(d.Path, &st))
		return int64(st.Bavail) * st.Frsize
	}
	if got := free(); got < 10000-4096 || got > 10000 {
		t.Errorf("statfs reports %d free bytes of 10000", got)
	}

	f := open(t, d, "f", os.O_CREATE|os.O_RDWR)
	_, err := f.WriteAt(make([]byte, 12000), 0)
	if !errors.Is(err, syscall.ENOSPC) || len(read(d, "f")) != 10000 {
		t.Errorf("writing 12000 bytes with 10000 free: got %v and a file of %d bytes", err, len(read(d, "f")))
	}
	if got := free(); got != 0 {
		t.Errorf("statfs reports %d free bytes on a full disk", got)
	}

	write(t, f, "over", 100) // existing bytes can still be overwritten
	if err := f.Truncate(20000); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("growing by truncation: %v", err)
	}
	if err := unix.Fallocate(int(f.Fd()), 0, 0, 20000); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("growing by allocation: %v", err)
	}

	must(t, f.Truncate(4000))
	must(t, f.Truncate(9000))
	f.Close()
	must(t, os.Remove(filepath.Join(d.Path, "f")))
	must(t, os.WriteFile(filepath.Join(d.Path, "g"), make([]byte, 10000), 0o600))

	do(t, d, "space", "off")
	must(t, os.WriteFile(filepath.Join(d.Path, "h"), make([]byte, 10000), 0o600))
}

// At the n-th change all operations hang, and none of them has an effect.
func TestRootStop_atTheNthChange(t *testing.T) {
	for n := 1; n <= 6; n++ {
		d := mountDisk(t, "-forget")
		before, err := d.Count()
		must(t, err)

		do(t, d, "stop", n)
		victim, ended := startVictim(t, filepath.Join(d.Path, "f"))
		testkit.Until(t, "the disk to hang", func() bool {
			stopped, err := d.Stopped()
			must(t, err)
			return stopped
		})
		awaitIdle(t, d)

		must(t, victim.Process.Kill())
		awaitEvent(t, "the victim to exit", ended) // it was killed
		if after, err := d.Count(); err != nil || after != before+int64(n) {
			t.Errorf("stop %d: %d changes, %v", n, after-before, err)
		}

		do(t, d, "crash", "all")
		// Create, then write and sync in turn.
		want := map[int]string{1: "", 2: "", 3: "", 4: "0\n", 5: "0\n", 6: "0\n1\n"}[n]
		if got := read(d, "f"); got != want && !(want == "" && strings.Contains(got, "no such file")) {
			t.Errorf("stop %d: %q, want %q", n, got, want)
		}
	}
}

// The kernel handles locks itself; a second process does not get one.
func TestRootLock_excludes(t *testing.T) {
	d := mountDisk(t)
	first := open(t, d, "lock", os.O_CREATE|os.O_RDWR)
	second := open(t, d, "lock", os.O_RDWR)
	must(t, syscall.Flock(int(first.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
	if err := syscall.Flock(int(second.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("a second lock: %v", err)
	}
	must(t, syscall.Flock(int(first.Fd()), syscall.LOCK_UN))
	must(t, syscall.Flock(int(second.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
}

// The program unmounts on SIGTERM and when its input ends, even while files are open and
// operations hang.
func TestRootUnmount_always(t *testing.T) {
	if err := faultdisk.Available(); err != nil {
		testkit.SkipHost(t, "cannot mount a faulty disk: %v", err)
	}

	dir := t.TempDir()
	mnt := filepath.Join(dir, "mnt")
	for range 3 {
		d, err := faultdisk.Start(program, filepath.Join(dir, "backing"), mnt)
		must(t, err)
		f, err := os.Create(filepath.Join(mnt, "f"))
		must(t, err)

		do(t, d, "hang-hard", "sync")
		synced := make(chan error, 1)
		go func() { synced <- f.Sync() }()
		awaitIdle(t, d)

		must(t, d.Close())
		if err := awaitEvent(t, "the sync after the unmount", synced); err == nil {
			t.Error("a sync that hung until the unmount succeeded")
		}
		f.Close()

		mounts, err := os.ReadFile("/proc/self/mounts")
		must(t, err)
		if strings.Contains(string(mounts), mnt) {
			t.Fatalf("%s is still mounted", mnt)
		}
	}
}
