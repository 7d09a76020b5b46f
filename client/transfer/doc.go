// Package transfer converts between the keys of a prefix and a directory, or a JSON, YAML or .env
// file. What it writes, it reads back unchanged; it refuses keys for which that is impossible.
// It also reads the JSON dumps of etcdctl and Consul. Package revert applies the keys to a cluster.
//
// A [Set] is in memory, because a source must be complete and sorted before the first key is
// compared. Files are streamed, except that YAML and .env files are read whole.
//
// It must not know the command line, and owns no goroutine.
package transfer
