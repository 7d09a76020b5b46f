// Package relay serves clients while this cluster follows a source cluster that is still in use
// (conclave follow). The source performs all writes, and reports the revision that a linearizable
// read must wait for. Reads are served from this cluster's copy.
//
// A member has no credentials for the source. Each replicator (a process of conclave follow) opens
// a stream to it, takes requests and returns the source's responses (streams.go). A request that
// may have reached the source is never sent again, except for a lease renewal.
//
// The package must not know how the copy is made. It owns two goroutines per stream, which
// Options.Work counts.
package relay
