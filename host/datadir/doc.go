// Package datadir manages the data directory of a member: its lock, permissions and identity, and
// the three operations that replace its contents. These are a restore from a snapshot, the takeover
// of an etcd's directory, and the recovery from quorum loss. All three use the swap in swap.go.
//
// The package must not know other members or the network, and owns no goroutine.
package datadir
