//go:build interop

package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestRegister_whileCommandRuns(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	got := call(t, "conclave", endpoint, "", "register", "/s/a", "addr", "--ttl", "30s", "--", "sh", "-c", "conclave get /s/a; exit 7")
	if got.stdout != "/s/a\naddr\n" || got.code != 7 {
		t.Errorf("got %+v", got)
	}
	if got := call(t, "conclave", endpoint, "", "get", "/s/a"); got.stdout != "" {
		t.Errorf("the key is still there: %q", got.stdout)
	}
	if got := call(t, "conclave", endpoint, "", "register", "/s/a", "v", "/none/such"); got.code != exit.Failed || !strings.Contains(got.errors, "no such file") {
		t.Errorf("got %+v", got)
	}
	if got := call(t, "conclave", endpoint, "", "lease", "list"); got.stdout != "found 0 leases\n" {
		t.Errorf("got %q", got.stdout)
	}
}

func TestRegister_untilSignal(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	w := startCall(t, "conclave", endpoint, nil, "watch", "--prefix", "/s/", "--rev", "1", "--", "sh", "-c", `echo "$ETCD_WATCH_EVENT_TYPE"`)
	r := startCall(t, "conclave", endpoint, nil, "register", "/s/a", "addr")
	w.awaitOutput(`"PUT"`)
	r.awaitOutput("/s/a registered under lease ")
	if got := r.stop(syscall.SIGTERM); got.code != 0 || got.errors != "" {
		t.Errorf("got %+v", got)
	}
	w.awaitOutput(`"DELETE"`)
}

func TestRegister_keyOfAnother(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	first := startCall(t, "conclave", endpoint, nil, "register", "/s/a", "first")
	first.awaitOutput("registered")
	got := call(t, "conclave", endpoint, "", "register", "/s/a", "second", "true")
	if want := `Error: key "/s/a" already exists, under lease `; got.code != exit.Failed || !strings.HasPrefix(got.errors, want) {
		t.Errorf("got %+v, want %s", got, want)
	}
	got = call(t, "conclave", endpoint, "", "register", "--replace", "/s/a", "second", "--", "conclave", "get", "/s/a")
	if got.stdout != "/s/a\nsecond\n" || got.code != 0 {
		t.Errorf("got %+v", got)
	}
	first.stop(syscall.SIGINT)
}

// A deleted key is registered again. A key that another client overwrote is registered again once it is
// deleted.
func TestRegister_keyGoneOrTaken(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")
	value := func() string { return call(t, etcdctl, endpoint, "", "get", "/s/a", "--print-value-only").stdout }

	r := startCall(t, "conclave", endpoint, nil, "register", "/s/a", "addr", "--ttl", "60")
	r.awaitOutput("registered under lease ")

	call(t, etcdctl, endpoint, "", "del", "/s/a")
	testkit.Until(t, "the expected output", func() bool { return value() == "addr\n" })
	testkit.Until(t, "the expected output", func() bool {
		return strings.Contains(r.stderr.String(), "Warning: the registration of /s/a was lost (lease ")
	})

	call(t, etcdctl, endpoint, "", "put", "/s/a", "other")
	testkit.Until(t, "the expected output", func() bool { return strings.Contains(r.stderr.String(), "was taken over (lease ") })
	testkit.Until(t, "the expected output", func() bool {
		return strings.Contains(r.stderr.String(), `cannot register /s/a yet: key "/s/a" already exists`)
	})
	if got := value(); got != "other\n" {
		t.Errorf("the other client's value changed to %q", got)
	}

	call(t, etcdctl, endpoint, "", "del", "/s/a")
	testkit.Until(t, "the expected output", func() bool { return value() == "addr\n" })

	if got := r.stop(syscall.SIGINT); got.code != 0 {
		t.Errorf("got %+v", got)
	}
	if got := call(t, etcdctl, endpoint, "", "lease", "list"); got.stdout != "found 0 leases\n" {
		t.Errorf("got %q", got.stdout)
	}
}

// A lease that is gone while the command runs is replaced.
func TestRegister_againAfterLoss(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")

	r := startCall(t, "conclave", endpoint, nil, "register", "/s/a", "addr", "--ttl", "10")
	r.awaitOutput("registered under lease ")

	_, rest, _ := strings.Cut(r.stdout.String(), "under lease ")
	id := rest[:16]
	if got := call(t, etcdctl, endpoint, "", "lease", "revoke", id); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	testkit.Until(t, "the expected output", func() bool { return call(t, etcdctl, endpoint, "", "get", "/s/a").stdout == "/s/a\naddr\n" })
	testkit.Until(t, "the expected output", func() bool { return strings.Contains(r.stderr.String(), "\n/s/a registered under lease ") })
	if want := "Warning: the registration of /s/a was lost (lease " + id + "); registering it again\n"; !strings.HasPrefix(r.stderr.String(), want) {
		t.Errorf("said %q, want %q", r.stderr.String(), want)
	}

	if got := r.stop(syscall.SIGINT); got.code != 0 {
		t.Errorf("got %+v", got)
	}
	if got := call(t, etcdctl, endpoint, "", "get", "/s/a"); got.stdout != "" {
		t.Errorf("left %q", got.stdout)
	}
}
