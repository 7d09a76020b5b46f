// Package dnssrv finds the initial members through DNS SRV records, and serves such records itself.
//
//   - [Resolver] sends DNS queries: to the system's servers and hosts file, or to the one server
//     of --discovery-srv-server. It also dials, so that every later connection to a peer
//     resolves names in the same way.
//   - [System] adds the operating system's names, for clients and for checks of certificates.
//   - [Source] is the bootstrap.Source behind --discovery-srv; [ClientEndpoints] does the same
//     for clients.
//   - [Server] is a small authoritative server for one zone.
//
// The package must not know TLS, raft, or any file except resolv.conf and the hosts file. DNS
// answers come from an untrusted network and are hints: a peer proves its identity by its
// certificate.
//
// Goroutines: those of a lookup (at most maxResolving) and of a dial (at most maxDials) end before
// the call returns, except that a query to a silent server runs until its timeout, and that a slow pass through
// the search list is repeated in the background (at most maxBackgroundSearches), until its queries time out.
// A Server has a UDP loop and a TCP server (at most maxConns connections); Close
// waits for both.
package dnssrv
