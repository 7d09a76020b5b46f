//go:build interop

package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// ownTable reports whether a list has a table that etcdctl does not have. See differences.
func ownTable(line, format string) bool {
	return format == "table" && slices.Contains([]string{"alarm list", "lease list", "role list", "user list"}, line)
}

// grantID matches the id in a printed lease, which the server chooses.
var grantID = regexp.MustCompile(`^lease ([0-9a-f]{16}) granted`)

// leaseOf grants a lease with a program and returns its id as printed.
func leaseOf(t *testing.T, program, endpoint string) string {
	t.Helper()
	got := call(t, program, endpoint, "", "lease", "grant", "1000")
	found := grantID.FindStringSubmatch(got.stdout)
	if found == nil {
		t.Fatalf("%s lease grant: %+v", program, got)
	}
	return found[1]
}

func TestLease_sameBytesAsEtcdctl(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")
	empty := startEtcd(t, "")
	id := leaseOf(t, "conclave", endpoint)
	// Only one key, because etcd lists them in random order.
	if got := call(t, "conclave", endpoint, "", "put", "b c", "v", "--lease", id); got.code != 0 {
		t.Fatalf("%+v", got)
	}

	for _, f := range formats {
		for _, hex := range []string{"", " --hex"} {
			for _, q := range []string{"timetolive %s", "timetolive %s --keys", "list", "keep-alive --once %s"} {
				if ownTable("lease "+q, f) {
					continue
				}
				line := "lease " + strings.ReplaceAll(q, "%s", id) + " -w " + f + hex
				wantSameOutput(t, etcdctl, endpoint, line)
			}
			for _, q := range []string{"timetolive 77", "timetolive 77 --keys", "keep-alive 77"} {
				compareMissingLease(t, etcdctl, endpoint, "lease "+q+" -w "+f+hex)
			}
			if !ownTable("lease list", f) {
				wantSameOutput(t, etcdctl, empty, "lease list -w "+f+hex)
			}
		}
	}

	for _, line := range []string{
		"lease grant", "lease grant x", "lease grant 1 2", "lease grant 99999999999999", "lease revoke", "lease revoke zz", "lease revoke 77",
		"lease timetolive", "lease timetolive zz", "lease keep-alive", "lease keep-alive zz", "lease keep-alive --once 77",
		"put x y --lease 77",
	} {
		wantSameOutput(t, etcdctl, endpoint, line)
	}

	for _, f := range []string{"simple", "json", "fields", "table"} {
		var got [2]outcome
		for i, program := range []string{etcdctl, "conclave"} {
			id := leaseOf(t, program, endpoint)
			got[i] = call(t, program, endpoint, "", "lease", "revoke", id, "-w", f)
			got[i].stdout = strings.ReplaceAll(got[i].stdout, id, "ID")
			grant := call(t, program, endpoint, "", "lease", "grant", "50", "-w", f)
			got[i].stdout += regexp.MustCompile(`[0-9a-f]{16,}`).ReplaceAllString(grant.stdout, "ID") + grant.errors + fmt.Sprint(grant.code)
		}

		strip := regexp.MustCompile(`ID|[0-9]{16,}`)
		for i := range got {
			got[i].stdout = strip.ReplaceAllString(got[i].stdout, "N")
		}
		if got[0] != got[1] {
			t.Errorf("-w %s\nconclave: %+v\netcdctl:  %+v", f, got[1], got[0])
		}
	}
}

// compareMissingLease compares the output for a missing lease. conclave also reports it in the exit code.
func compareMissingLease(t *testing.T, etcdctl, endpoint, line string) {
	t.Helper()
	want := call(t, etcdctl, endpoint, "", words(line)...)
	got := callInProcess(endpoint, "", words(line)...)
	if want.code == 0 {
		want.code = exit.BadConnection
	}
	if got.stdout != want.stdout || got.code != want.code {
		t.Errorf("%s\nconclave: %+v\netcdctl:  %+v", line, got, want)
	}
}

func TestLeaseKeepAlive_untilRevoked(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")

	for _, f := range []string{"simple", "json", "fields"} {
		var got [2]outcome
		for i, program := range []string{etcdctl, "conclave"} {
			id := leaseOf(t, etcdctl, endpoint)
			r := startCall(t, program, endpoint, nil, "lease", "keep-alive", id, "-w", f)
			r.awaitOutput("1000")
			if got := call(t, etcdctl, endpoint, "", "lease", "revoke", id); got.code != 0 {
				t.Fatalf("%+v", got)
			}

			// The next renewal would be minutes later.
			got[i] = r.stop(syscall.SIGKILL)
			got[i].stdout = regexp.MustCompile(`[0-9a-f]{16,}`).ReplaceAllString(got[i].stdout, "ID")
		}
		if got[0] != got[1] {
			t.Errorf("-w %s\nconclave: %+v\netcdctl:  %+v", f, got[1], got[0])
		}
	}
}
