package dev

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// portOwner is a process that uses a port.
type portOwner struct {
	pid     int
	command string // with its arguments, shortened
	program string // target of /proc/PID/exe; empty if not readable
}

func (t portOwner) String() string { return fmt.Sprintf("process %d (%s)", t.pid, t.command) }

// runs reports whether the process runs the program at path, or ran it before
// a newer copy took its place.
func (t portOwner) runs(path string) bool {
	return strings.TrimSuffix(t.program, " (deleted)") == path
}

// maxOwnerCommand bounds how much of a command line is shown, in bytes.
const maxOwnerCommand = 100

// findPortOwner names the process that listens on a port of this machine. It reads
// Linux's /proc; elsewhere, and for processes of other users, it finds none.
func findPortOwner(port int) (portOwner, bool) {
	inodes := map[string]bool{}
	for _, table := range []string{"tcp", "tcp6", "udp", "udp6"} {
		raw, err := os.ReadFile("/proc/net/" + table)
		if err != nil {
			continue
		}
		maps.Copy(inodes, listeningInodes(string(raw), port))
	}
	if len(inodes) == 0 {
		return portOwner{}, false
	}

	links, _ := filepath.Glob("/proc/[0-9]*/fd/*") // fails only for a malformed pattern
	for _, link := range links {
		target, _ := os.Readlink(link) // empty if it was closed meanwhile
		inode, ok := strings.CutPrefix(target, "socket:[")
		if ok && inodes[strings.TrimSuffix(inode, "]")] {
			return describePortOwner(filepath.Dir(filepath.Dir(link)))
		}
	}
	return portOwner{}, false
}

// listeningInodes finds the sockets bound to a port in a table of /proc/net:
// for TCP those that listen, for UDP those without a peer.
func listeningInodes(table string, port int) map[string]bool {
	const (
		local, state, inode    = 1, 3, 9 // columns, see proc(5)
		listening, unconnected = "0A", "07"
	)
	found := map[string]bool{}
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) <= inode || (f[state] != listening && f[state] != unconnected) {
			continue
		}
		_, hex, _ := strings.Cut(f[local], ":")
		if n, err := strconv.ParseUint(hex, 16, 16); err == nil && int(n) == port {
			found[f[inode]] = true
		}
	}
	return found
}

// describePortOwner reads a process's directory in /proc.
func describePortOwner(proc string) (portOwner, bool) {
	pid, err := strconv.Atoi(filepath.Base(proc))
	if err != nil {
		return portOwner{}, false
	}

	owner := portOwner{pid: pid}
	raw, _ := os.ReadFile(filepath.Join(proc, "cmdline")) // empty if the process has exited
	owner.command = strings.TrimSpace(strings.ReplaceAll(string(raw), "\x00", " "))
	if len(owner.command) > maxOwnerCommand {
		owner.command = owner.command[:maxOwnerCommand] + "..."
	}
	if owner.command == "" {
		owner.command = "unknown command"
	}

	owner.program, _ = os.Readlink(filepath.Join(proc, "exe")) // unreadable for a process of another user
	return owner, true
}
