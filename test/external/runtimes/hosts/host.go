package hosts

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var hold = flag.Duration("hold", 0, "keep the hosts of a failed test for this long")

// Options describe a host.
type Options struct {
	Name string
	// Systemd makes systemd the first process. Without it, the host runs only what the test starts.
	Systemd bool
}

// A Host is a container that behaves like a machine with Debian. Its methods fail the test that started it.
type Host struct {
	Name, Addr string

	t       testing.TB
	dir     string // the bundle
	profile string // runs before each script
	systemd bool
	init    *os.Process // nil while the host is stopped
}

// Start starts a host, and removes it when the test finishes. It does not wait for systemd's units.
func Start(t testing.TB, options Options) *Host {
	t.Helper()
	skipUnlessEnabled(t)

	dir, err := os.MkdirTemp(workPath(), options.Name+"-") //nolint:usetesting // the run removes workPath() even after a crash
	h := &Host{Name: options.Name, Addr: nextAddr(), t: t, dir: dir, systemd: options.Systemd}
	h.check(err)
	t.Cleanup(func() { h.check(os.RemoveAll(dir)) })

	h.createBundle()
	t.Cleanup(func() {
		if h.init == nil {
			return
		}
		if t.Failed() {
			h.inspect()
		}
		h.stop(syscall.SIGKILL)
	})

	h.Boot()
	return h
}

// Boot starts a stopped host with the files and the address that it had. Daemons do not start again.
func (h *Host) Boot() {
	h.t.Helper()
	console, err := os.Create(filepath.Join(h.dir, "console"))
	h.check(err)
	defer console.Close()
	refused := func(err error) error {
		text, _ := os.ReadFile(console.Name())
		return fmt.Errorf("this machine cannot run the container of host %s: %w\n%s", h.Name, err, text)
	}

	pidFile := filepath.Join(h.dir, "pid")
	argv := runc("create", "--bundle", h.dir, "--pid-file", pidFile, h.id())
	create := exec.Command(argv[0], argv[1:]...)
	create.Stdout = console
	create.Stderr = console
	if err := create.Run(); err != nil {
		h.t.Fatal(refused(err))
	}
	text, err := os.ReadFile(pidFile)
	h.check(err)
	pid, err := strconv.Atoi(string(text))
	h.check(err)
	h.init, err = os.FindProcess(pid)
	h.check(err)

	h.check(connect(pid, h.Addr))
	h.runOutside(runc("start", h.id())...)
	testkit.UntilNoError(h.t, time.Minute, "boot", func() error {
		if _, err := os.Stat(h.Path("/run/booted")); err != nil {
			return refused(err)
		}
		return nil
	})
}

// Stop shuts down a host with systemd, and kills the processes of any other.
func (h *Host) Stop() {
	h.t.Helper()
	const halt = syscall.Signal(37) // SIGRTMIN+3
	if h.systemd {
		h.stop(halt)
	} else {
		h.stop(syscall.SIGKILL)
	}
}

// Reboot stops the host and starts it again.
func (h *Host) Reboot() {
	h.t.Helper()
	h.Stop()
	h.Boot()
}

func (h *Host) stop(signal syscall.Signal) {
	h.t.Helper()
	first := h.init
	h.init = nil
	h.check(first.Signal(signal))
	timeout := time.AfterFunc(commandTimeout, func() { _ = first.Kill() })
	_, err := first.Wait() // the test is process 1 of its namespace, and has adopted it from runc
	if !timeout.Stop() {
		h.t.Errorf("host %s did not shut down within %s", h.Name, commandTimeout)
	}
	h.check(err)
	h.runOutside(runc("delete", "--force", h.id())...)
}

// Path returns the path at which the test process sees a file of the running host. It must not contain absolute links.
func (h *Host) Path(path string) string {
	return filepath.Join("/proc", strconv.Itoa(h.init.Pid), "root", path)
}

// inspect prints the ends of the host's logs, and waits as -hold says.
func (h *Host) inspect() {
	script := `cd /run/daemons && for name in *; do tail -v -n 15 "/var/log/$name.log" | cut -c -400; done`
	if h.systemd {
		script = "journalctl --no-pager --lines 60"
	}
	logs, _ := h.Try(script)
	h.t.Logf("logs of %s:\n%s", h.Name, logs)
	if *hold > 0 {
		h.Hold(*hold)
	}
}

// Hold prints the command that enters the host, and waits.
func (h *Host) Hold(duration time.Duration) {
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	h.t.Logf("to enter %s: nsenter --all --target $(lsns -no PID %s | head -1) %s",
		h.Name, strings.Trim(namespace, "pid:[]"), strings.Join(runc("exec", "-t", h.id(), "bash"), " "))
	time.Sleep(duration)
}

func (h *Host) id() string { return filepath.Base(h.dir) }

func runc(args ...string) []string {
	return append([]string{"runc", "--root", workPath("runc")}, args...)
}

// runOutside runs a program next to the test.
func (h *Host) runOutside(argv ...string) {
	h.t.Helper()
	_, err := run(argv...)
	h.check(err)
}

func (h *Host) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("host %s: %v", h.Name, err)
	}
}
