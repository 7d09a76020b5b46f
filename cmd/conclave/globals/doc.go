// Package globals has the flags that all client commands share, and the names of the environment
// variables that set flags.
//
// This package is part of the conclave server; other programs should use package embed or etcd's client.
//
// It must not know what the flags do, and owns no goroutine.
package globals
