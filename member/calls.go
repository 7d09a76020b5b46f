package member

import "github.com/conclave-kv/conclave/mesh"

// These are calls between members. The numbers are part of the peer protocol. Other packages define more of
// them, and a test in test/floorplan lists them all.
const (
	// kindForward carries a batch of requests to the leader of a term. See handleForward for its response.
	kindForward mesh.Kind = 4
	// kindChange asks the leader to change the membership.
	kindChange mesh.Kind = 6
	// kindDefragTurn asks the leader whether a member may defragment now.
	kindDefragTurn mesh.Kind = 8
	// kindHashKV asks a member for the hash of its keys at a revision.
	kindHashKV mesh.Kind = 9
	// kindLeaseRenew asks the leader to renew leases.
	kindLeaseRenew mesh.Kind = 10
	// kindLeaseTTL asks the leader how many seconds a lease has left.
	kindLeaseTTL mesh.Kind = 11
	// kindConnected asks a member whether it is connected to another one.
	kindConnected mesh.Kind = 12
	// kindFingerprint asks a member for the fingerprint of its state file, before a conversion.
	kindFingerprint mesh.Kind = 56
	// kindStart asks a member which start of another member it has a session with.
	kindStart mesh.Kind = 64
)
