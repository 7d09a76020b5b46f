package dev

import (
	"bufio"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// devRun is a running `conclave dev`, with what it prints.
type devRun struct {
	t      *testing.T
	cmd    *exec.Cmd
	lines  chan string
	seen   []string
	exited chan error
}

// testTimeout bounds each wait of a test, on a slow and busy machine.
const testTimeout = time.Minute

// startDev starts dev in a process group of its own, like a shell, so that
// what is left of it can be killed when the test ends.
func startDev(t *testing.T, args ...string) *devRun {
	t.Helper()
	r := &devRun{t: t, cmd: exec.Command("conclave", append([]string{"dev"}, args...)...), lines: make(chan string, 1000), exited: make(chan error, 1)}
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.cmd.Stdout = write
	r.cmd.Stderr = write
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	write.Close() //nolint:errcheck // dev has it

	go func() {
		defer read.Close() //nolint:errcheck // only read
		for scan := bufio.NewScanner(read); scan.Scan(); {
			r.lines <- scan.Text()
		}
		close(r.lines)
		r.exited <- r.cmd.Wait()
	}()

	t.Cleanup(func() {
		_ = r.cmd.Process.Kill() // its members then exit too
		for range r.lines {      // until the reader is done
		}
		if t.Failed() {
			t.Logf("dev said:\n%s", strings.Join(r.seen, "\n"))
		}
	})
	return r
}

// await reads what dev prints until a line matches, and returns the match.
func (r *devRun) await(pattern string) []string {
	r.t.Helper()
	timeout := time.After(testTimeout)
	for {
		select {
		case line, ok := <-r.lines:
			if !ok {
				r.t.Fatalf("dev ended without a line like %q", pattern)
			}
			r.seen = append(r.seen, line)
			if m := regexp.MustCompile(pattern).FindStringSubmatch(line); m != nil {
				return m
			}
		case <-timeout:
			r.t.Fatalf("dev does not say %q", pattern)
		}
	}
}

// finish reads the remaining output and returns dev's exit error.
func (r *devRun) finish() error {
	r.t.Helper()
	timeout := time.After(testTimeout)
	for {
		select {
		case line, ok := <-r.lines:
			if !ok {
				return <-r.exited
			}
			r.seen = append(r.seen, line)
		case <-timeout:
			r.t.Fatal("dev did not exit")
		}
	}
}

// output is all output so far.
func (r *devRun) output() string { return strings.Join(r.seen, "\n") + "\n" }

// awaitReady waits until the cluster runs and returns the processes of its members.
func (r *devRun) awaitReady() []int {
	r.t.Helper()
	r.await(`^  conclave put greeting hello$`)
	var pids []int
	for _, m := range regexp.MustCompile(`(?m)^m\d .* (\d+) +m\d\.log$`).FindAllStringSubmatch(r.output(), -1) {
		pid, err := strconv.Atoi(m[1])
		if err != nil {
			r.t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	return pids
}

// printedCommands returns the commands dev prints to be pasted.
func (r *devRun) printedCommands() []string {
	r.t.Helper()
	_, text, ok := strings.Cut(r.output(), "in another terminal:\n")
	if !ok {
		r.t.Fatal("no lines to paste")
	}
	var commands []string
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasSuffix(line, ":") && !strings.HasSuffix(line, ".") {
			commands = append(commands, line)
		}
	}
	return commands
}

// awaitExited waits until none of the processes runs any more.
func awaitExited(t *testing.T, pids []int) {
	t.Helper()
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(testTimeout); ; <-ticker.C {
		running := 0
		for _, pid := range pids {
			if syscall.Kill(pid, 0) == nil && !isZombie(pid) {
				running = pid
			}
		}
		if running == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("process %d still runs", running)
		}
	}
}

// isZombie reports whether a process has exited but was not reaped. A container's PID 1 may not reap orphans.
func isZombie(pid int) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	_, afterName, _ := strings.Cut(string(stat), ") ")
	return err == nil && strings.HasPrefix(afterName, "Z")
}

// shell runs a command line in sh, with the given binary on the PATH as etcdctl.
func shell(t *testing.T, etcdctl, line string) string {
	t.Helper()
	bin := t.TempDir()
	if err := os.Symlink(etcdctl, filepath.Join(bin, "etcdctl")); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", "source() { . \"$1\"; }\n"+line) // not every sh has source
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "XDG_CONFIG_HOME=" + os.Getenv("XDG_CONFIG_HOME")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%s\n%v: %s", line, err, out)
	}
	return string(out)
}

// newDevDir creates a dev directory with preselected ports, because another test or a user may have the
// default ones.
func newDevDir(t *testing.T) devDir {
	t.Helper()
	tempDir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	minDistance := 10 * rand.IntN(80) // from the usual ones, in either direction
	free := func(port int) bool {
		offset := port%10000 - devClientPorts[0]
		return max(offset, -offset) >= minDistance && freeTCP(port)
	}
	s, _, err := chooseDevState(devDefaultMembers, free, freeUDP)
	if err != nil {
		t.Fatal(err)
	}

	dir := devDir(filepath.Join(tempDir, "a dev's")) // pasted lines need quotes
	if err := os.Mkdir(string(dir), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := s.save(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}
