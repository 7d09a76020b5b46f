// Package mirror implements "conclave make-mirror": it copies the keys with a prefix to another
// cluster or prefix, and then each change. Revisions and leases are not preserved.
//
// The destination may hold the only copy of writes that the source has lost. So after each
// connection, the mirror writes nothing until it has verified that the source continues the
// mirrored history (verify.go). A state file extends this check across runs (state.go).
//
// It must not read flags or choose exit codes, although its messages name flags.
//
// Goroutines: [Run] starts one that prints the number of writes, and waits for it.
package mirror
