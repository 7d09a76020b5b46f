//go:build interop

package main

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// conclave and etcdctl produce the same mirror, with a full copy or from a revision. They reject the same
// arguments.
func TestMakeMirror_asEtcdctl(t *testing.T) {
	t.Parallel()
	etcdctl := realTool(t, "etcdctl")
	source := startEtcd(t, "")

	do := func(endpoint, line string) string {
		t.Helper()
		got := call(t, etcdctl, endpoint, "", words(line)...)
		if got.code != 0 {
			t.Fatalf("%s: %+v", line, got)
		}
		return got.stdout
	}

	for i := range 5 {
		do(source, fmt.Sprintf("put app/%d/app/ %d", i, i))
	}

	for _, flags := range []string{"", "--prefix app/", "--prefix app/ --no-dest-prefix", "--prefix app/ --dest-prefix to/", "--rev 4", "--rev 1 --max-txn-ops 1"} {
		var mirrors []string
		var running []*clientProcess
		for _, program := range []string{etcdctl, "conclave"} {
			to := startEtcd(t, "")
			mirrors = append(mirrors, to)
			running = append(running, startCall(t, program, source, nil, append(words("make-mirror "+flags), to)...))
		}

		// Once the last change is mirrored, all earlier ones are too.
		if got := call(t, etcdctl, source, "\nput app/1/app/ changed\nput app/last x\ndel app/2/app/\n\n\n", "txn"); got.code != 0 {
			t.Fatalf("txn: %+v", got)
		}
		const all = "get --from-key 0"
		for _, to := range mirrors {
			testkit.Until(t, "the expected output", func() bool { return strings.Contains(do(to, all), "last") })
		}
		if want, got := do(mirrors[0], all), do(mirrors[1], all); got != want {
			t.Errorf("%q: conclave has mirrored\n%s\netcdctl\n%s", flags, got, want)
		}

		for _, r := range running {
			r.stop(syscall.SIGINT)
		}
		do(source, "del app/last")
		do(source, "put app/2/app/ 2")
	}

	for _, line := range []string{
		"make-mirror", "make-mirror a b", "make-mirror --dest-prefix a --no-dest-prefix " + startEtcd(t, ""),
		"make-mirror --max-txn-ops -1 a", "make-mirror --rev x a",
	} {
		want := call(t, etcdctl, source, "", words(line)...)
		got := call(t, "conclave", source, "", words(line)...)
		if got.code != want.code || (want.code == 128 && got.errors != want.errors) {
			t.Errorf("%s: %+v, etcdctl answers %+v", line, got, want)
		}
	}
}
