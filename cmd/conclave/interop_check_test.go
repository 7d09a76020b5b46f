//go:build interop

package main

import (
	"regexp"
	"testing"
)

var figurePattern = regexp.MustCompile(`-?[0-9]+(\.[0-9]+)?(s| MB| writes/s)`)

// Against the same etcd, check prints the same as etcdctl, except for the numbers.
func TestCheck_asEtcdctl(t *testing.T) {
	t.Parallel()
	etcdctl := realTool(t, "etcdctl")
	endpoint := startEtcd(t, "")
	if got := call(t, etcdctl, endpoint, "", "put", "app/mine", "x"); got.code != 0 {
		t.Fatalf("put: %+v", got)
	}

	for _, line := range []string{"check datascale", "check perf --load huge", "check perf --prefix app/", "check datascale --load=X", "check datascale --prefix app/"} {
		want := call(t, etcdctl, endpoint, "", words(line)...)
		got := call(t, "conclave", endpoint, "", words(line)...)
		if got.code != want.code || figurePattern.ReplaceAllString(got.stdout, "N") != figurePattern.ReplaceAllString(want.stdout, "N") {
			t.Errorf("%s: %+v, etcdctl answers %+v", line, got, want)
		}
	}

	if !*everyFormat {
		return // the rest is a minute of load: make soak T=formats
	}

	// Each takes a minute, so they run concurrently. The measured performance is not compared.
	theirs := startCall(t, etcdctl, endpoint, nil, "check", "perf", "--prefix", "a/")
	ours := startCall(t, "conclave", endpoint, nil, "check", "perf", "--prefix", "b/")
	ours.awaitOutput("Stddev")
	theirs.awaitOutput("Stddev")
	want := theirs.stop(0)
	got := ours.stop(0)

	resultLine := regexp.MustCompile(`(?m)^(PASS: |FAIL: )?(Throughput|Slowest request|Stddev) .*$|^(PASS|FAIL)$`)
	for name, o := range map[string]outcome{"etcdctl": want, "conclave": got} {
		lines := resultLine.FindAllString(o.stdout, -1)
		if len(lines) != 4 || (lines[3] == "PASS") != (o.code == 0) {
			t.Errorf("%s check perf: %+v", name, o)
		}
	}
	t.Logf("etcdctl: %s\nconclave: %s", want.stdout, got.stdout)
}
