package testcluster

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// FreePorts reserves n ports of 127.0.0.1: see testkit.Ports.
func FreePorts(t testing.TB, n int) []string {
	t.Helper()
	return testkit.Ports(t, n)
}

// FindPorts is FreePorts for callers without a testing.TB.
func FindPorts(n int) ([]string, error) { return testkit.FindPorts(n) }
