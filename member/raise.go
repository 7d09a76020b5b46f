package member

import (
	"cmp"
	"context"
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// This file brings a new, restored or old cluster to a feature level at which it serves. That happens through the
// log, so that all members change their rules at the same entry, and with kinds of requests that every version
// applies in the same way.
//
// A level takes effect only if the member table says that all members support it. An absent member cannot say so
// itself, so the raise says it on that member's behalf. If it returns with an older version, the mesh refuses it.

// AwaitLevel returns when the cluster has feature.OldestServed or a higher level. Errors: those of ctx.
func (m *Member) AwaitLevel(ctx context.Context) error {
	for {
		changed := m.Changed()
		if m.View().Served() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// raiseRequests returns the requests with which the leader raises the level of a cluster that does not serve yet.
//
// They repeat the names and URLs of other members. Those cannot change before the entry is appended, because view
// has all earlier terms, and handleForward accepts nothing in this term until the level is raised.
func (m *Member) raiseRequests(view *fsm.View, level uint32) []proposal.Request {
	requests := []proposal.Request{{Kind: fsm.KindAttributes, Message: m.attributes()}}
	for _, e := range view.Members.All() {
		if e.ID != m.cfg.ID && e.Level < level {
			vouched := &conclavepb.Attributes{Member: e.ID, Name: e.Name, ClientUrls: e.ClientURLs, Level: level}
			requests = append(requests, proposal.Request{Kind: fsm.KindAttributes, Message: vouched})
		}
	}
	return append(requests, proposal.Request{Kind: fsm.KindFeatureLevel, Message: levelRequest(level)})
}

// raiseTarget returns the level for a cluster that is below feature.OldestServed. A cluster that has served stops
// there, so that its members can go back to the previous release. A new, restored or recovered one continues to newest,
// unless a member has itself reported a lower level, in the log or in a hello.
func raiseTarget(view *fsm.View, peers []mesh.PeerStatus, newest uint32) uint32 {
	if view.ClusterVersion != "" {
		return feature.OldestServed
	}

	level := newest
	for _, e := range view.Members.All() {
		if e.Started() && e.Level >= feature.OldestServed {
			level = min(level, e.Level)
		}
	}
	for _, p := range peers {
		if p.Level >= feature.OldestServed {
			level = min(level, p.Level)
		}
	}
	return level
}

// followsPreviousRelease reports whether the leader is one that does not raise the level while a member is absent.
func (m *Member) followsPreviousRelease() bool {
	leader := m.peerStatus(m.Leader())
	return leader.Level != 0 && !leader.StatesLevel
}

// RaiseObstacle says which member keeps this one from raising the level under a leader of the previous release,
// or returns "".
func (m *Member) RaiseObstacle() string {
	if !m.followsPreviousRelease() {
		return ""
	}

	for _, e := range m.View().Members.All() {
		name := cmp.Or(e.Name, fmt.Sprintf("%x", e.ID))
		link := m.peerStatus(e.ID)
		switch {
		case e.Level >= feature.OldestServed:
		case e.ID == m.cfg.ID, link.Inbound, link.Outbound:
			return fmt.Sprintf("member %s is starting, and has not published its feature level yet", name)
		case e.Started():
			return fmt.Sprintf("member %s last ran a version that supports only feature level %d, and the leader still accepts that version; "+
				"upgrade that member, or the leader", name, e.Level)
		}
	}
	return ""
}

// mayRaiseAsFollower reports whether this member has to raise the level, and can. It lets the leader commit the first
// state of a new cluster before, because a member that restarts takes an incarnation ID as proof of that.
func (m *Member) mayRaiseAsFollower(view *fsm.View) bool {
	return !view.Served() && view.ClusterVersion != "" && m.followsPreviousRelease() && m.RaiseObstacle() == ""
}

// raiseAsFollower raises the level under a leader of the previous release. It vouches only for members that have never
// started.
func (m *Member) raiseAsFollower() error {
	for _, e := range m.View().Members.All() {
		if e.Started() || e.Level >= feature.OldestServed {
			continue
		}
		if err := m.vouchFor(e.ID); err != nil {
			return err
		}
	}
	return m.proposeLevel(feature.OldestServed)
}

// vouchFor publishes feature.OldestServed for a member that has never started, and is not connected. A follower cannot
// keep that member from starting and publishing at the same moment. If that happens, vouchFor puts its attributes back.
func (m *Member) vouchFor(id uint64) error {
	// Without a timeout, the result cannot be missed.
	response, err := m.proposer.Propose(m.ctx, fsm.ByMember, fsm.KindAttributes, &conclavepb.Attributes{Member: id, Level: feature.OldestServed})
	if replaced, _ := response.(*conclavepb.Attributes); replaced.GetName() != "" {
		_, err = m.proposer.Propose(m.ctx, fsm.ByMember, fsm.KindAttributes, replaced)
	}
	return err
}

// peerStatus returns the state of the connections to a member, or the zero value.
func (m *Member) peerStatus(id uint64) mesh.PeerStatus {
	for _, p := range m.mesh.Peers() {
		if p.ID == id {
			return p
		}
	}
	return mesh.PeerStatus{}
}
