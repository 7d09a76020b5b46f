// Package discovery finds the initial members through a registry that all of them can reach, and
// serves such a registry.
//
//   - [URL] is the bootstrap.Source behind --discovery. It speaks etcd's v2 protocol over HTTP,
//     as discovery.etcd.io and etcd up to 3.6 do.
//   - [Cluster] is the bootstrap.Source behind --discovery-token. It speaks etcd's v3 protocol;
//     any etcd or conclave cluster can be the registry.
//   - [Service] serves the v2 protocol. Its data is in a [Keeper]: a [File], or the log of a
//     cluster.
//
// A registry holds names and URLs, never secrets. Its answers are hints: a peer proves its
// identity by its certificate.
//
// The package must not know raft, users' keys, or TLS settings other than those it is given.
//
// Goroutines: only those of etcd's client, which Close ends.
package discovery
