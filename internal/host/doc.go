// Package host describes a member's host before, or without, a running member: its configuration,
// data directory, identity and credentials. It gathers the evidence for start.Decide, with a client for
// the peer ports of other hosts.
//
// A start, a recovery and the doctor share this description, so the doctor checks what a start does.
//
// The package must not know the running member. Its only goroutines are those of Survey, which waits for them.
package host
