package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// supervisedMember is a member in a process of its own whose outputs are pipes, and whose
// supervisor is the test.
type supervisedMember struct {
	t        *testing.T
	cmd      *exec.Cmd
	endpoint string
	out, err *os.File // the readers' ends
	notify   *net.UnixConn
	exited   chan struct{}
}

// startSupervised starts a member with debug logging, and a full audit log on standard output.
func startSupervised(t *testing.T, env ...string) *supervisedMember {
	t.Helper()
	dir := testkit.SocketDir(t)
	ports, err := testkit.FindPorts(2)
	if err != nil {
		t.Fatal(err)
	}

	w := &supervisedMember{t: t, endpoint: "http://127.0.0.1:" + ports[0], exited: make(chan struct{})}
	peer := "http://127.0.0.1:" + ports[1]
	if w.notify, err = net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"}); err != nil {
		t.Fatal(err)
	}

	w.cmd = exec.Command("conclave", "--data-dir", filepath.Join(dir, "data"), "--cluster-secret-file=",
		"--log-level", "debug", "--audit-log", "-", "--audit-level", "all",
		"--listen-client-urls", w.endpoint, "--advertise-client-urls", w.endpoint,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)
	w.cmd.Env = append(childEnv("NOTIFY_SOCKET="+filepath.Join(dir, "notify")), env...)

	var outEnd, errEnd *os.File
	if w.out, outEnd, err = os.Pipe(); err != nil {
		t.Fatal(err)
	}
	if w.err, errEnd, err = os.Pipe(); err != nil {
		t.Fatal(err)
	}
	w.cmd.Stdout = outEnd
	w.cmd.Stderr = errEnd

	if err := w.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = outEnd.Close()
	_ = errEnd.Close()

	go func() {
		_ = w.cmd.Wait() // ProcessState has the outcome
		close(w.exited)
	}()
	t.Cleanup(func() {
		_ = w.cmd.Process.Kill()
		<-w.exited
		_ = w.out.Close()
		_ = w.err.Close()
		_ = w.notify.Close()
	})
	return w
}

// awaitState waits until the supervisor has received a state.
func (w *supervisedMember) awaitState(want string) {
	w.t.Helper()
	if err := w.notify.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		w.t.Fatal(err)
	}
	for state := make([]byte, 64); ; {
		n, err := w.notify.Read(state)
		if err != nil {
			w.t.Fatalf("the supervisor was never told %s: %v", want, err)
		}
		if string(state[:n]) == want {
			return
		}
	}
}

// sendRequests sends client requests, which produce audit records and log lines.
func (w *supervisedMember) sendRequests(times int) {
	w.t.Helper()
	large := strings.Repeat("k", 8<<10) // fills a pipe within some records
	for range times {
		if out, err := exec.Command("conclave", "--endpoints", w.endpoint, "put", large, "v").CombinedOutput(); err != nil {
			w.t.Fatalf("the member does not answer: %v %s", err, out)
		}
	}
}

// stop signals the member, and checks that the signal terminates it.
func (w *supervisedMember) stop() {
	w.t.Helper()
	if err := w.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		w.t.Fatalf("%v; the member ended before with %v", err, w.cmd.ProcessState)
	}
	select {
	case <-w.exited:
	case <-time.After(time.Minute):
		w.t.Fatal("the member has not exited a minute after SIGTERM")
	}
	if status := w.cmd.ProcessState.Sys().(syscall.WaitStatus); !status.Signaled() || status.Signal() != syscall.SIGTERM {
		w.t.Errorf("the process ended with %v", w.cmd.ProcessState)
	}
}

// The member keeps running after its log pipe is closed.
func TestServe_readersGone(t *testing.T) {
	t.Parallel()
	w := startSupervised(t)
	w.awaitState("READY=1")
	_ = w.out.Close()
	_ = w.err.Close()
	w.sendRequests(3)
	w.stop()
}

// A stalled log reader blocks neither clients nor shutdown.
func TestServe_readersStall(t *testing.T) {
	testkit.SkipUnlessLinux(t, "shrinks pipes with F_SETPIPE_SZ")
	t.Parallel()
	w := startSupervised(t)
	for _, end := range []*os.File{w.out, w.err} {
		raw, err := end.SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		if err := raw.Control(func(fd uintptr) { // the minimum; if the kernel refuses, the pipe fills later
			_, _, _ = syscall.Syscall(syscall.SYS_FCNTL, fd, 1031, 4096) // 1031 is F_SETPIPE_SZ
		}); err != nil {
			t.Fatal(err)
		}
	}

	w.awaitState("READY=1")
	w.sendRequests(10)
	w.stop()
}

func TestServe_pingsWatchdog(t *testing.T) {
	t.Parallel()
	w := startSupervised(t, "WATCHDOG_USEC=200000")
	w.awaitState("READY=1")
	for range 5 {
		w.awaitState("WATCHDOG=1")
	}
	if err := w.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	w.awaitState("STOPPING=1")
	<-w.exited
}

// The interval is meant for the process that systemd has started, and no other.
func TestWatchdogInterval_ofThisProcess(t *testing.T) {
	for _, c := range []struct {
		usec, pid string
		want      time.Duration
	}{
		{"", "", 0}, {"30000000", "", 15 * time.Second}, {"30000000", "1", 0}, {"0", "", 0}, {"soon", "", 0}, {"1", "", time.Millisecond},
	} {
		t.Setenv("WATCHDOG_USEC", c.usec)
		t.Setenv("WATCHDOG_PID", c.pid)
		if got := watchdogInterval(); got != c.want {
			t.Errorf("WATCHDOG_USEC=%s WATCHDOG_PID=%s: %v, want %v", c.usec, c.pid, got, c.want)
		}
	}
}

// The standalone services also survive a closed log pipe.
func TestServices_readersGone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	hosts := filepath.Join(dir, "hosts")
	if err := os.WriteFile(hosts, []byte("m1 127.0.0.1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	ports, err := testkit.FindPorts(2)
	if err != nil {
		t.Fatal(err)
	}

	for i, args := range [][]string{
		{"discovery", "serve", "--data-file", filepath.Join(dir, "db"), "--listen-discovery-urls", "http://127.0.0.1:" + ports[0]},
		{"dns", "serve", "--dns-domain", "conclave.test", "--hosts", hosts, "--listen-dns", "127.0.0.1:" + ports[1]},
	} {
		reader, stderr, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}

		cmd := exec.Command("conclave", args...)
		cmd.Stderr = stderr
		_ = reader.Close()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		_ = stderr.Close()

		for begun := time.Now(); time.Since(begun) < time.Minute; time.Sleep(10 * time.Millisecond) {
			if conn, err := net.Dial("tcp", "127.0.0.1:"+ports[i]); err == nil {
				_ = conn.Close()
				break
			}
		}

		_ = cmd.Process.Signal(syscall.SIGTERM) // Wait reports an earlier exit
		if err := cmd.Wait(); err != nil {      // it logs a line before it handles the signal
			t.Errorf("%s %s ended with %v", args[0], args[1], err)
		}
	}
}

// A command ends when the reader of its output closes the pipe early, as head does.
func TestCommand_exitsOnClosedPipe(t *testing.T) {
	t.Parallel()
	reader, stdout, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	_ = reader.Close()
	cmd := exec.Command("conclave", "help")
	cmd.Stdout = stdout
	_ = cmd.Run() // ProcessState has the outcome
	_ = stdout.Close()
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); !status.Signaled() || status.Signal() != syscall.SIGPIPE {
		t.Errorf("it ended with %v", cmd.ProcessState)
	}
}
