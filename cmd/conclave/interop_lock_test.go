//go:build interop

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// leaseSuffix is the lease's part of the keys of locks and elections.
var leaseSuffix = regexp.MustCompile(`/[0-9a-f]{8,16}|/[-A-Za-z0-9+]{14,}`)

func TestLock_sameBytesAsEtcdctl(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")

	for _, line := range []string{
		"lock", "lock L true", "lock L false", "lock L echo a b", "lock L -- sh -c exit\t7", "lock L -- echo -n x", "lock L /none/such",
		"elect", "elect E", "elect E a b", "elect E a -l", "lock L true --ttl x",
	} {
		// A tab stands for a space within an argument.
		args := strings.Split(line, " ")
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "\t", " ")
		}

		want := call(t, etcdctl, endpoint, "", args...)
		got := call(t, "conclave", endpoint, "", args...)
		if line == "lock L true --ttl x" {
			if got.code == 0 || want.code == 0 {
				t.Errorf("%s: %+v", line, got)
			}
			continue
		}
		if got != want {
			t.Errorf("%s\nconclave: %+v\netcdctl:  %+v", line, got, want)
		}
	}

	for _, line := range []string{"lock L", "lock L -w fields", "lock L -w table", "elect E me", "elect E me -w fields", "elect E me -w table",
		"lock L -w json", "elect E me -w json", "lock L -w protobuf", "elect E me -w protobuf"} {
		var got [2]outcome
		for i, program := range []string{etcdctl, "conclave"} {
			r := startCall(t, program, endpoint, nil, words(line)...)
			if strings.HasSuffix(line, "table") {
				got[i] = r.stop(0)
				// etcdctl leaves the key behind for the time of its lease.
				call(t, etcdctl, endpoint, "", "del", "", "--from-key")
				continue
			}
			if strings.HasSuffix(line, "protobuf") { // ids and revisions in binary
				// Wait for the key, which starts with L/ or E/.
				r.awaitOutput(line[strings.IndexAny(line, "LE"):][:1] + "/")
				got[i] = r.stop(syscall.SIGINT)
				got[i].stdout = ""
				continue
			}

			r.awaitOutput("\n")
			got[i] = r.stop(syscall.SIGINT)
			got[i].stdout = regexp.MustCompile(`"key":"[^"]*"|(_revision|"revision|"lease)":\d+`).ReplaceAllString(got[i].stdout, "N")
			got[i].stdout = leaseSuffix.ReplaceAllString(got[i].stdout, "/ID")
			got[i].stdout = regexp.MustCompile(`(Revision"|Lease") : \d+`).ReplaceAllString(got[i].stdout, "$1 : N")
		}

		if got[0] != got[1] {
			t.Errorf("%s\nconclave: %+v\netcdctl:  %+v", line, got[1], got[0])
		}
		leftover := call(t, etcdctl, endpoint, "", "get", "--prefix", "--keys-only", words(line)[1])
		if leftover.stdout != "" {
			t.Errorf("%s left %q", line, leftover.stdout)
		}
	}
}

// Each program waits for a lock that the other holds, and observes the other's elections.
func TestLock_sharedWithEtcdctl(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")
	for _, pair := range [][2]string{{etcdctl, "conclave"}, {"conclave", etcdctl}} {
		holder := startCall(t, pair[0], endpoint, nil, "lock", "L")
		holder.awaitOutput("L/")
		waiter := startCall(t, pair[1], endpoint, nil, "lock", "L", "--", "echo", "got it")
		testkit.Until(t, "the expected output", func() bool {
			return strings.Count(call(t, etcdctl, endpoint, "", "get", "--prefix", "--keys-only", "L/").stdout, "L/") == 2
		})
		if waiter.stdout.String() != "" {
			t.Fatalf("the lock was held twice")
		}
		if got := holder.stop(syscall.SIGTERM); got.code != 0 {
			t.Errorf("holder: %+v", got)
		}
		if got := waiter.stop(0); got.stdout != "got it\n" || got.code != 0 {
			t.Errorf("waiter: %+v", got)
		}

		observer := startCall(t, pair[0], endpoint, nil, "elect", "-l", "E")
		leader := startCall(t, pair[1], endpoint, nil, "elect", "E", "first")
		observer.awaitOutput("\nfirst\n")
		leader.stop(syscall.SIGINT)
		leader = startCall(t, pair[1], endpoint, nil, "elect", "E", "second")
		observer.awaitOutput("\nsecond\n")
		leader.stop(syscall.SIGINT)
		if got := observer.stop(syscall.SIGINT); got.code != 0 || got.errors != "" {
			t.Errorf("observer: %+v", got)
		}
	}
}

// A waiter that is stopped leaves nothing that others would wait for.
func TestLock_stoppedWaiter(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")

	holder := startCall(t, "conclave", endpoint, nil, "lock", "L")
	holder.awaitOutput("L/")
	waiter := startCall(t, "conclave", endpoint, nil, "lock", "L", "true")
	keys := func() int {
		return strings.Count(call(t, etcdctl, endpoint, "", "get", "--prefix", "--keys-only", "L/").stdout, "L/")
	}
	testkit.Until(t, "the expected output", func() bool { return keys() == 2 })

	if got := waiter.stop(syscall.SIGINT); got.code != exit.Failed || got.errors != "Error: context canceled" {
		t.Errorf("waiter: %+v", got)
	}
	if n := keys(); n != 1 {
		t.Errorf("%d keys, want the holder's", n)
	}
	if got := call(t, etcdctl, endpoint, "", "lease", "list"); !strings.HasPrefix(got.stdout, "found 1 leases\n") {
		t.Errorf("leases: %s", got.stdout)
	}
}

// Tokens grow from holder to holder, and are the key's create revision.
func TestLock_fencingToken(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	last := ""
	for range 3 {
		got := call(t, "conclave", endpoint, "", "lock", "L", "--", "sh", "-c",
			`conclave get "$ETCD_LOCK_KEY" -w fields | sed -n 's/^"CreateRevision" : //p'; echo $CONCLAVE_FENCING_TOKEN`)
		created, token, _ := strings.Cut(strings.TrimSpace(got.stdout), "\n")
		if created != token || token <= last {
			t.Errorf("created at %s, token %s, the one before %s: %+v", created, token, last, got)
		}
		last = token
	}
}

// Losing the lease kills the lock's command and its child processes.
func TestLock_lostEndsCommand(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")
	dir := t.TempDir()
	r := startCall(t, "conclave", endpoint, nil, "lock", "L", "--ttl", "10s", "--", "sh", "-c",
		`(trap "" TERM; while [ ! -e `+dir+`/stop ]; do sleep 0.1; done) & echo $ETCD_LOCK_KEY; wait`)
	r.awaitOutput("\n")

	id := fmt.Sprintf("%016s", strings.TrimSpace(r.stdout.String()[len("L/"):]))
	if got := call(t, etcdctl, endpoint, "", "lease", "revoke", id); got.code != 0 {
		t.Fatalf("revoke: %+v", got)
	}

	got := r.stop(0)
	if want := "Error: the lock was lost: its lease " + id + " was revoked, or not renewed for 10s; the command was terminated"; got.code != exit.Lost || got.errors != want {
		t.Errorf("got %+v, want %s", got, want)
	}
}

// In the fencing example of docs/locks.md, the current holder can write, and a former holder cannot.
func TestLocksPage_fencing(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")

	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "locks.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "```sh\nconclave lock report -- sh -c '\n")
	script, _, ok := strings.Cut(rest, "'\n```")
	if !ok {
		t.Fatal("docs/locks.md has no example of fencing")
	}

	holder := call(t, "conclave", endpoint, "", "lock", "report", "--", "sh", "-c", script)
	if holder.stdout != "SUCCESS\n\nOK\n" || holder.code != 0 {
		t.Errorf("holder: %+v", holder)
	}
	call(t, etcdctl, endpoint, "", "del", "report/last")

	// A holder that was paused: the lock is lost and taken while it sleeps.
	paused := call(t, "conclave", endpoint, "", "lock", "report", "--", "sh", "-c",
		`conclave del "$ETCD_LOCK_KEY" >/dev/null; conclave lock report -- true;`+script)
	if paused.stdout != "FAILURE\n" {
		t.Errorf("paused holder: %+v", paused)
	}
	if got := call(t, etcdctl, endpoint, "", "get", "report/last"); got.stdout != "" {
		t.Errorf("the paused holder has written: %q", got.stdout)
	}
}
