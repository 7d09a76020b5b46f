// Package reset implements the commands that set a stopped member's data aside. conclave reset (reset.go) can also make
// the host forget a cluster or a recovery. conclave restore (restore.go) leaves a request for the next start.
// Package datadir moves the files.
//
// It must not know a running member, and changes nothing in the cluster. It owns no goroutine.
package reset
