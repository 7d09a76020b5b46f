package membership

import (
	"context"
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// This file implements autopilot.Options.OwnMembers.

func (m *Manager) listsOwnMembers() bool { return m.cfg.Autopilot != nil && m.cfg.Autopilot.OwnMembers }

// listOwnMembers takes the place of Reconciler.discover. Every member is listed, so silence alone removes none.
func (m *Manager) listOwnMembers(c *autopilot.Cluster) {
	for i := range c.Members {
		c.Members[i].Listed = true
	}
	for i := range c.Hosts {
		h := &c.Hosts[i]
		h.Refusal = m.Refusal(*h)
		h.Listed = h.Refusal == ""
	}
}

// Refusal returns why the cluster's own members do not list a host, with the remedy. It returns "" if they do, or if
// discovery decides.
func (m *Manager) Refusal(h autopilot.Host) string {
	hasToken := h.ID != 0 // an operator has created it for this address
	if !m.listsOwnMembers() || (hasToken && h.Replaces == 0) {
		return ""
	}

	view := m.host.View()
	id, urls := m.listingAt(view.Members, h.PeerURLs)
	certified, _ := view.Ledger.Certified(id)
	switch {
	case id == 0 || !m.covers(urls, h.PeerURLs):
		return fmt.Sprintf("it is new, or an operator has removed it; to add it, run: conclave member add %s --peer-urls=%s", h.Name, h.Key())
	case certified.GetEvicted():
		return fmt.Sprintf("member %x at its address was evicted; reinstall the host, and add it with a join token", id)
	case view.Level < feature.Rejoin: // the address would be forgotten together with the member
		return fmt.Sprintf("the cluster's upgrade is not finished; to replace its member, run: conclave member readmit %x", id)
	}
	return ""
}

// listingAt returns the member that keeps one of the URLs listed: a current one, or one that autopilot has removed.
// The ID is 0 if there is none.
func (m *Manager) listingAt(members *fsm.Members, urls []string) (id uint64, peerURLs []string) {
	if e := m.memberAt(members, urls); e.ID != 0 {
		return e.ID, e.PeerURLs
	}

	last, _ := members.LastRemoved(func(f fsm.Former) bool { return m.overlap(f.PeerURLs, urls) })
	for id, f := range members.Formers() {
		if f.MayRejoin && f.At == last.At {
			return id, f.PeerURLs
		}
	}
	return 0, nil
}

// markRemoval replicates whether the host of a member that is about to be removed may join again. An operator's
// removal writes its mark even if none is visible, because that of a failed attempt may still be in the log.
func (m *Manager) markRemoval(ctx context.Context, c raftstore.Change) error {
	view := m.host.View()
	e, _ := view.Members.Get(c.ID)
	matters := m.listsOwnMembers() || e.MayRejoin
	if !matters || view.Level < feature.Rejoin {
		return nil
	}
	return m.cfg.ProposeRejoin(ctx, &conclavepb.Rejoin{Member: c.ID, Allowed: c.Automatic})
}
