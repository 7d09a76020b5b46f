//go:build linux

package rig

import (
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Build compiles the programs that the faults need, once in each process. Start does so
// too; call Build first to keep the time out of a measurement.
func Build(t testing.TB, faults ...Fault) {
	t.Helper()
	for _, f := range append([]Fault{{}}, faults...) {
		firstBinary(t, f)
		if f.mixed {
			released.Latest.Binary(t)
		}
		if f.NeedsRoot {
			if _, err := faultfsBinary(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// firstBinary returns the binary with which the members start.
func firstBinary(t testing.TB, f Fault) string {
	t.Helper()
	build := testproc.FindBinary
	switch {
	case f.released:
		return released.Latest.Binary(t)
	case f.clock:
		build = clockBinary
	}
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// mixVersions gives the latest release to at least one member, but not to all.
func (c *Cluster) mixVersions() {
	old := 1 + c.random.IntN(len(c.slots)-1)
	for _, i := range c.random.Perm(len(c.slots))[:old] {
		c.slots[i].Program = released.Latest.Binary(c.t)
		c.t.Logf("%s runs %s", c.slots[i].Name, released.Latest.Version)
	}
}

// CurrentEndpoints returns those of Endpoints whose member runs the current version of conclave from its start.
// Call it before the fault.
func (c *Cluster) CurrentEndpoints() (endpoints []string) {
	if c.o.Etcd != "" || c.o.Fault.released {
		return nil
	}

	for i, m := range c.slots {
		if m.Program == c.binary {
			endpoints = append(endpoints, c.endpoints[i])
		}
	}
	return endpoints
}

var faultfsBinary = sync.OnceValues(func() (string, error) { return testproc.Build("test/external/faultfs", nil) })

var clockBinary = sync.OnceValues(func() (string, error) {
	return testproc.Build("cmd/conclave", nil, "-overlay=../../test/external/robustness/rig/testdata/clock/overlay.json", "-ldflags=-w -checklinkname=0")
})
