//go:build interop

package main

import (
	"cmp"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// startConclave runs a one-member conclave with the URLs startEtcd gives etcd,
// so that its ids are the same. It returns the client endpoint.
func startConclave(t *testing.T, advertise string) string {
	t.Helper()
	return startWithFixedIDs(t, "conclave", advertise, "--cluster-secret-file=")
}

// startWithFixedIDs starts a member whose IDs depend only on the advertised client URL. It returns the client endpoint.
func startWithFixedIDs(t *testing.T, program, advertise string, flags ...string) string {
	t.Helper()
	c := testproc.NewCluster(t, 1)
	m := c.Members[0]
	c.Program = program
	c.Find = []string{"--initial-cluster", "m1=http://127.0.0.1:1"}
	m.Launch(append(flags, "--advertise-client-urls", cmp.Or(advertise, m.ClientURL()), "--initial-advertise-peer-urls", "http://127.0.0.1:1")...)
	awaitVersions(t, m.ClientURL()+"/version")
	return m.IP + ":" + m.ClientPort
}
