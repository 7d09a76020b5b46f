// Package peerlist discovers peers from a plain list of addresses: the A and AAAA records of one
// name (--discovery-dns), or the output of a command (--discovery-exec). [Watcher] repeats the
// lookups of any source for as long as somebody needs them.
//
// Such a list does not say how many hosts there will be, and may change between two lookups. Package
// formation decides which of the hosts form a cluster.
//
// Goroutines: WithoutUnreachableFamily waits for those that it starts. Watcher.Run works in its caller's.
package peerlist
