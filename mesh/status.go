package mesh

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// PeerStatus is the state of a peer, as a Mesh knows it.
type PeerStatus struct {
	ID   uint64
	URLs []string
	// Instance is the id of the data directory it last spoke from.
	Instance string
	// Starts is the Config.Starts of the process that last had a session.
	Starts string
	// Level is the highest feature level that this process supports; 0 before the first session. StatesLevel is
	// false for the previous release, whose hello has no level.
	Level       uint32
	StatesLevel bool
	// Inbound: it has a connection to us. Outbound: we have one to it.
	Inbound, Outbound bool
	// Addr is the address at which it was dialled or, without a connection to it,
	// the one from which it called; invalid while it is not connected.
	Addr netip.Addr
	// Target is the URL of the outbound connection, or empty.
	Target string
	// Verified is the address of the outbound connection, if Target is an https URL with a host name. Otherwise it
	// is invalid.
	Verified netip.Addr
	// Hint is zero unless the outbound connection uses a hinted address.
	Hint Hint
	// Since is the time since which the peer is connected, in either direction;
	// zero while it is not connected.
	Since time.Time
	// LastError is the error of the last failed dial or ended connection; nil
	// while both directions are up without a hint.
	LastError error
	// RTT is the last round trip; 0 until one is measured.
	RTT time.Duration
	// Skew is how far its clock is ahead of ours, within RTT.
	Skew time.Duration
}

// WhyMissing says where the peer should be and why it is not connected.
func (p PeerStatus) WhyMissing() string {
	if p.LastError == nil {
		return strings.Join(p.URLs, ",")
	}
	return strings.Join(p.URLs, ",") + " (" + stableText(p.LastError) + ")"
}

// Peers lists the members that SetPeers named or that have connected, sorted by ID.
func (m *Mesh) Peers() []PeerStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]PeerStatus, 0, len(m.peers))
	for _, p := range m.peers {
		out = append(out, p.status())
	}
	slices.SortFunc(out, func(a, b PeerStatus) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Changed returns a channel that is closed when the connections or errors in Peers
// next change. Call it before Peers, so as not to miss a change.
func (m *Mesh) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

func (m *Mesh) notifyChanged() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.changed)
	m.changed = make(chan struct{})
}
