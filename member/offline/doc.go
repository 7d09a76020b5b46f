// Package offline works on the files of stopped members. It verifies snapshot files and reads their keys. It
// creates the state and the log of a new cluster's member from a snapshot (restore), from the files of a
// member that survived its cluster (recover), or from those of a stopped etcd (takeover). A Replay applies
// log entries from a backup to a copy of a snapshot.
//
// A restored state starts below every served feature level, so that its first leader gives it a new incarnation ID.
// It starts higher only if its format needs that: at 4 or 5 with compressed values, and at 5 with checksums.
//
// The package must not know a running member, and changes only private copies of the files that it reads. It
// owns no goroutine.
package offline
