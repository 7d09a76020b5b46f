// Package storage groups formats on a member's disk that several engines share, or that conclave reads
// from other programs: bbolt's pages, digests, the index of times, start IDs, the repair history and etcd's
// log. A package belongs here if it reads, encodes or verifies stored data, and does not know the running
// Raft node, the network or what a key means.
package storage
