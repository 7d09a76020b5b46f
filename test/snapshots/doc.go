// Package snapshots holds snapshots that real etcd servers of other minor
// versions saved, with what those servers answered about them, and the test that
// conclave restores each to the same answers.
//
// testdata/etcd-MINOR/snapshot.db.gz is a snapshot that etcdctl of that version
// saved. recording.json has its server's answers from just before, and the output
// of etcdutl 3.7.3 for the file. `make record T=snapshots` makes both: build.sh gets the
// programs, and TestRecord_history starts each server, writes a history, asks,
// and saves. 3.4 cannot be had as a Go module; its programs are Debian's.
//
// The package must know the product by its command line, and by what
// internal/testkit/testcluster starts. It owns no goroutine.
package snapshots
