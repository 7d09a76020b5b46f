// Package snapshots holds snapshots saved by real etcd servers of other minor versions, with those
// servers' responses. It tests that conclave returns the same responses after it restores each snapshot.
//
// testdata/etcd-MINOR/snapshot.db.gz was saved by etcdctl of that version. recording.json has the
// server's responses from just before, and the output of etcdutl 3.7.3 for the file. `make record
// T=snapshots` generates both: build.sh fetches the binaries, and TestRecord_history starts each server,
// writes a history, queries it and saves a snapshot. etcd 3.4 is not available as a Go module, so its
// binaries come from Debian.
//
// The package must know the product by its command line, and by what
// internal/testkit/testcluster starts. It owns no goroutine.
package snapshots
