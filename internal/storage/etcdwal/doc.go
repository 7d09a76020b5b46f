// Package etcdwal reads the write-ahead log of a stopped etcd, versions 3.4 to 3.7. It reports which
// member wrote the log, how the membership changed, and whether the log has requests that are not
// in the state file yet. It also reads the membership in the snapshot files, from which the log continues.
//
// It changes nothing, must not know conclave's own files, and owns no goroutine.
package etcdwal
