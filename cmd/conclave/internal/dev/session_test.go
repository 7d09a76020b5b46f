package dev

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// checkLines pastes the lines that dev printed, and then uses both clients in that shell.
func checkLines(t *testing.T, etcdctl string, lines []string) {
	t.Helper()
	script := strings.Join(lines, "\n") + "\nconclave get greeting\netcdctl get greeting"
	if out := shell(t, etcdctl, script); out != "OK\ngreeting\nhello\ngreeting\nhello\n" {
		t.Errorf("%s\nprinted %q", script, out)
	}
}

// ownEtcdctl is conclave under etcdctl's name, whose flags and variables it
// understands.
func ownEtcdctl(t *testing.T, dir devDir) string {
	t.Helper()
	script := filepath.Join(t.TempDir(), "etcdctl")
	text := "#!/bin/sh\nexec " + term.ShellQuote(dir.programPath()) + ` "$@"` + "\n"
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return script
}

func TestDev_session(t *testing.T) {
	dir := newDevDir(t)
	first := startDev(t, "--dir", string(dir))
	members := first.awaitReady()
	if len(members) != devDefaultMembers {
		t.Fatalf("member processes %v, want %d", members, devDefaultMembers)
	}
	checkLines(t, ownEtcdctl(t, dir), first.printedCommands())
	if n := strings.Count(first.output(), "\n"); n > 16 {
		t.Errorf("dev printed %d lines", n)
	}
	context := regexp.MustCompile(`--context [\w-]+`).FindString(first.output())

	if out := shell(t, "/bin/false", "conclave "+context+" audit search greeting"); !strings.Contains(out, "root, put, KV/Put, greeting") {
		t.Errorf("the audit log has:\n%s", out)
	}

	t.Run("second dev is refused", func(t *testing.T) {
		second := startDev(t, "--dir", string(dir), "--reset")
		if err := second.finish(); err == nil || !strings.Contains(second.output(), "another conclave dev is running there") {
			t.Errorf("a second dev on the directory: %v\n%s", err, second.output())
		}
	})

	leader := regexp.MustCompile(`(?m)^m(\d) +leader `).FindStringSubmatch(first.output())
	if leader == nil {
		t.Fatalf("no member is marked as the leader:\n%s", first.output())
	}
	follower := "1"
	if leader[1] == follower {
		follower = "2"
	}

	t.Run("member that dies is restarted", func(t *testing.T) {
		if err := syscall.Kill(members[follower[0]-'1'], syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		first.await(`^m` + follower + ` +exited unexpectedly: signal: killed$`)
		first.await(`^ +last log message: .`)
		pid, err := strconv.Atoi(first.await(`^m` + follower + ` +process (\d+)$`)[1])
		if err != nil {
			t.Fatal(err)
		}
		members = append(members, pid)
	})

	t.Run("Ctrl-C stops the leader last", func(t *testing.T) {
		checkInterrupt(t, first, context)
		awaitExited(t, members)
	})

	t.Run("the same command continues", func(t *testing.T) {
		resumed := startDev(t, "--dir", string(dir))
		members := resumed.awaitReady()
		if !strings.Contains(resumed.output(), "resuming the existing cluster of 3 members") {
			t.Error("dev does not say that it continues")
		}

		out := shell(t, "/bin/false", "conclave "+context+" get greeting")
		if out != "greeting\nhello\n" {
			t.Errorf("the key is now %q", out)
		}

		if err := resumed.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = resumed.finish() // killed
		awaitExited(t, members)
	})

	t.Run("port taken", func(t *testing.T) { checkTakenPort(t, dir) })
	t.Run("too late", func(t *testing.T) {
		late := startDev(t, "--dir", string(dir), "--timeout", "1ms")
		if err := late.finish(); err == nil || !strings.Contains(late.output(), "Error: cluster is not healthy after 1ms") ||
			!regexp.MustCompile(`(?m)^m3 .*last log message: .`).MatchString(late.output()) {
			t.Errorf("dev ended with %v:\n%s", err, late.output())
		}
	})
	t.Run("reset deletes its own", func(t *testing.T) { checkReset(t, dir) })
}

// checkInterrupt asks who leads now, because a busy machine causes elections, and sends Ctrl-C.
func checkInterrupt(t *testing.T, r *devRun, context string) {
	t.Helper()
	var leader []string
	leads := regexp.MustCompile(`(?m)^  member +m(\d) .*, leader$`)
	testkit.Until(t, "one leader", func() bool {
		out, _ := exec.Command("conclave", append(strings.Fields(context), "debug", "raft")...).Output() // a member may be starting
		all := leads.FindAllStringSubmatch(string(out), -1)
		if len(all) == 1 {
			leader = all[0]
		}
		return leader != nil
	})

	if err := r.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := r.finish(); err != nil {
		t.Errorf("after Ctrl-C dev ends with %v", err)
	}

	stops := regexp.MustCompile(`(?m)^m(\d) +stopped in `).FindAllStringSubmatch(r.output(), -1)
	if len(stops) != 3 || stops[2][1] != leader[1] {
		t.Errorf("stopped %q; want three, the last m%s, which leads", stops, leader[1])
	}
}

func checkTakenPort(t *testing.T, dir devDir) {
	s, err := loadDevState(dir)
	if err != nil {
		t.Fatal(err)
	}
	l := listenWithRetry(t, devAddr(s.Members[2].PeerPort))
	defer l.Close() //nolint:errcheck // a test's listener

	r := startDev(t, "--dir", string(dir))
	err = r.finish()
	want := "Error: port " + strconv.Itoa(s.Members[2].PeerPort) + " (peers of m3) is in use by process " + strconv.Itoa(os.Getpid())
	if _, statErr := os.Stat("/proc/net/tcp"); statErr != nil {
		want = "(peers of m3) is in use by another process" // named on Linux only
	}
	if err == nil || !strings.Contains(r.output(), want) {
		t.Errorf("dev ended with %v:\n%s\nwant %s", err, r.output(), want)
	}
}

// listenWithRetry retries listening on the port of a killed process, which is already a zombie while its last
// threads still hold the port.
func listenWithRetry(t *testing.T, addr string) net.Listener {
	t.Helper()
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(testTimeout); ; <-ticker.C {
		l, err := net.Listen("tcp", addr)
		if err == nil {
			return l
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// checkReset adds an unrelated file, so that dev fails before it can create a new cluster on the default
// ports.
func checkReset(t *testing.T, dir devDir) {
	unrelatedFile := dir.path("notes")
	if err := os.WriteFile(unrelatedFile, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := loadDevState(dir)
	if err != nil {
		t.Fatal(err)
	}

	d := &dev{dir: dir, state: s, out: &devOut{w: io.Discard}}
	if err := d.removeAll(t.Context()); err != nil {
		t.Fatal(err)
	}

	entries, err := os.ReadDir(string(dir))
	if err != nil || len(entries) != 2 || entries[0].Name() != "bin" || entries[1].Name() != "notes" {
		t.Errorf("left after --reset: %v, %v; want only the binary, which may be running, and the notes", entries, err)
	}
}
