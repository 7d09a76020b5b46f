// Package transfer converts between the keys of a prefix and a directory, or a JSON, YAML or .env
// file. What it writes, it reads back unchanged; it refuses keys for which that is impossible.
// Package revert applies the keys to a cluster.
//
// It must not know the command line, and owns no goroutine.
package transfer
