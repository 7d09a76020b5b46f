//go:build interop

package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// etcdctl and curl reach members with self-signed certificates as they reach etcd's.
func TestInterop_autoTLS(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 3, testcluster.Options{AutoTLS: true})
	etcdctl := realTool(t, "etcdctl")
	url := c.Members[1].ClientURL
	cert := filepath.Join(c.Members[1].Dir, "fixtures", "client", "cert.pem")

	for _, run := range [][]string{
		{etcdctl, "--endpoints", strings.Join(c.Endpoints(), ","), "--insecure-skip-tls-verify", "put", "k", "true"},
		{etcdctl, "--endpoints", strings.TrimPrefix(url, "https://"), "--insecure-transport=false", "--insecure-skip-tls-verify", "get", "k"},
		{etcdctl, "--endpoints", url, "--cacert", cert, "get", "k"},
		{"curl", "-sS", "--cacert", cert, url + "/health"},
	} {
		out, err := exec.Command(run[0], run[1:]...).CombinedOutput()
		if err != nil || (!strings.Contains(string(out), "true") && string(out) != "OK\n") {
			t.Errorf("%q: %v\n%s", run, err, out)
		}
	}

	if out, err := exec.Command(etcdctl, "--endpoints", url, "--command-timeout", "2s", "get", "k").CombinedOutput(); err == nil {
		t.Errorf("an untrusted certificate was accepted: %s", out)
	}
}
