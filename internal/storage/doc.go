// Package storage groups formats on a member's disk that several engines share, or that conclave reads
// from other programs: bbolt's pages, digests, the index of times, and etcd's log. A package belongs
// here if it encodes or verifies data, and does not know Raft, the network or what a key means.
package storage
