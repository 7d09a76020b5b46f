package bootstrap

import (
	"context"
	"errors"
	"net/netip"
)

// ErrLookupPending is the error of a source that is asked in the background, until a lookup has succeeded or failed.
var ErrLookupPending = errors.New("discovery has not responded yet")

// MaxPeers is the largest number of initial members that a source may name. Raft clusters have a
// handful of voters, so a longer list is a mistake. It is refused before any entry is resolved
// or dialled.
const MaxPeers = 64

// Source is one place that knows the initial members.
//
// Lookup asks it once. The caller makes one call at a time, and repeats it with the same self
// after an incomplete answer or an error. Lookup returns when ctx ends. It changes nothing,
// except that sources with a registry register this member there, which may happen repeatedly.
//
// An incomplete answer has what is known, and says in Missing what is not. A complete answer
// must be the same for every member that asks, except for names and for which peer is self,
// because the ids of the members and of the cluster are computed from it.
//
// Errors that do not go away by waiting must come from Refusef. After any other error the
// lookup is repeated.
type Source interface {
	Lookup(ctx context.Context, self Self) (Answer, error)
}

// Waiter is a Source that is notified of changes.
type Waiter interface {
	// Wait returns true when another Lookup may know more than the last one, or
	// false when it cannot tell or ctx has ended.
	Wait(ctx context.Context) bool
}

// Self is the operator's configuration for this member. The source may fill in empty fields.
type Self struct {
	Name       string   // --name
	PeerURLs   []string // --initial-advertise-peer-urls, as ParseURLs returns them
	ClientURLs []string // --advertise-client-urls, as ParseURLs returns them

	// Choose, if not nil, is called by a source with a registry before it registers, because a registration
	// cannot be changed. The result replaces this Self. After an error, the lookup registers nothing.
	Choose func(Registry) (Self, error)
}

// Registry is the state of one discovery URL or token.
type Registry struct {
	// Local reports whether the service is on loopback.
	Local bool
	// ReachedFrom is the address of this host in its connection to the service, or the zero value.
	ReachedFrom netip.Addr
	// Size is the number of initial members, and Members are those that have registered.
	Size    int
	Members []Peer
}

// Full reports whether no further member can register.
func (r Registry) Full() bool { return len(r.Members) >= r.Size }

// Peer is one of the initial members, as a source knows it.
type Peer struct {
	Name     string   // a label only; ids never depend on it
	PeerURLs []string // sorted, at least one
}

// Unknown is the value of Answer.Self while this member is not among the peers.
const Unknown = -1

// Answer is the result of one lookup of a source.
type Answer struct {
	// Peers are the initial members, at most MaxPeers, in any order.
	Peers []Peer
	// Self is the index in Peers of this member, or Unknown.
	Self int
	// ClientURLs are this member's client URLs: the configured ones, or else those the source
	// knows, if any.
	ClientURLs []string
	// Token, if not empty, takes the place of --initial-cluster-token (a
	// discovery URL or token does that).
	Token string
	// Missing lists what is not known yet, each as a clause for the operator. An answer is
	// complete if nothing is missing and Self is known.
	Missing []string
	// JoinOnly, if not empty, says why this member must not form a cluster. Peers are then only the hosts to ask
	// for the running one, and need no names.
	JoinOnly string
}

// complete reports whether a plan can be made from the answer.
func (a Answer) complete() bool {
	return len(a.Missing) == 0 && a.Self >= 0 && a.Self < len(a.Peers)
}
