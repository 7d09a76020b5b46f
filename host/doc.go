// Package host describes a member's host before, or without, a running member: its configuration,
// data directory, identity and credentials. It gathers the evidence for start.Decide, with a client for
// the peer ports of other hosts.
//
// A start, a recovery and the doctor share this description, so the doctor checks what a start does.
//
// Its subpackages hold everything else that happens on a host outside a running member: the settings (config), the
// data directory (datadir), waiting to form or join a cluster (join), recovery after quorum loss (recovery),
// setting data aside (reset), the decision to convert etcd's data (takeover), and the doctor's view of a host
// (probe) and of its file permissions (access).
//
// The package must not know the running member. Survey and TakeOver wait for their goroutines, and the caller of
// ServePeers stops the server.
package host
