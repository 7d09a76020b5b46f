package membership

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// placement is a member's --zone and --leader-priority, as it reported them on the connection that
// began at since.
type placement struct {
	zone     string
	priority int64
	since    time.Time
}

// observe asks all members for their progress, concurrently.
func (r *Reconciler) observe(ctx context.Context, members *fsm.Members, hosts []autopilot.Host) autopilot.Cluster {
	m := r.m
	ctx, cancel := context.WithTimeout(ctx, m.electionTimeout())
	defer cancel()

	commit := m.node.CommitIndex()
	// A member is ready if its log has reached the commit index of the previous observation.
	bound := cmp.Or(r.caughtUpIndex, commit)
	all := members.All()
	c := autopilot.Cluster{Leader: m.cfg.ID, Hosts: hosts, Members: make([]autopilot.Member, len(all))}
	placements := make([]placement, len(all))

	var requests sync.WaitGroup
	for i, e := range all {
		observed := &c.Members[i]
		p := &placements[i]
		*observed = describe(e, m.Connected(e.ID))
		since, _ := m.host.ConnectedSince(e.ID)
		previous, found := r.placements[e.ID]
		unchanged := found && previous.since.Equal(since)

		switch {
		case !observed.Connected && r.policy.DeadAfter > 0:
			requests.Go(func() { observed.Witness = m.aliveReason(ctx, members, e.ID) })
		case !observed.Connected:
		case r.policy.DeadAfter == 0 && unchanged && previous.priority <= r.placements[m.cfg.ID].priority:
			*p = previous // no rule can apply to it, so an idle cluster stays idle
		default:
			requests.Go(func() {
				if progress, err := m.node.Progress(ctx, e.ID); err == nil {
					*p = placement{progress.Zone, progress.LeaderPriority, since}
					observed.Ready = progress.LastIndex >= bound && !progress.LowSpace
					observed.Full = progress.LowSpace
				}
			})
		}
	}
	requests.Wait()

	r.caughtUpIndex = commit
	r.placements = make(map[uint64]placement, len(all))
	for i, p := range placements {
		c.Members[i].Zone = p.zone
		c.Members[i].Priority = p.priority
		r.placements[all[i].ID] = p
	}
	return c
}

func describe(e fsm.Member, connected bool) autopilot.Member {
	o := autopilot.Member{ID: e.ID, Name: cmp.Or(e.Name, strings.Join(e.PeerURLs, ",")), Started: e.Name != "", Connected: connected}
	switch {
	case e.Learner:
		o.Role = autopilot.Learner
	case e.Pending:
		o.Role = autopilot.Pending
	}
	return o
}

// discover marks the members and hosts that discovery lists. A complete, healthy cluster without
// standbys does not ask, because a lookup may run a command.
func (r *Reconciler) discover(c *autopilot.Cluster, members *fsm.Members) {
	m := r.m
	down := slices.ContainsFunc(c.Members, func(e autopilot.Member) bool { return !e.Connected })
	complete := !down && len(c.Members) == c.Size
	if m.cfg.Autopilot == nil || (complete && len(c.Hosts) == 0) {
		return
	}

	listed, err := m.cfg.Autopilot.Discover()
	if err == nil && len(listed) == 0 {
		err = errors.New("its answer is empty")
	}
	if err != nil {
		c.DiscoveryError = err.Error()
		c.LookupPending = errors.Is(err, bootstrap.ErrLookupPending)
		return
	}

	for i, e := range members.All() {
		// A list of addresses says nothing about a member with a host name, and the reverse.
		sameKind := slices.ContainsFunc(listed, func(u string) bool { return hasIPHost(u) == hasIPHost(e.PeerURLs[0]) })
		c.Members[i].Listed = !sameKind || m.overlap(e.PeerURLs, listed)
	}
	for i, h := range c.Hosts {
		c.Hosts[i].Listed = m.covers(listed, h.PeerURLs)
	}
}

// hasIPHost reports whether the host of a URL is an IP address.
func hasIPHost(peerURL string) bool {
	_, hostPort, _ := strings.Cut(peerURL, "://")
	_, err := netip.ParseAddrPort(hostPort)
	return err == nil
}

// aliveReason returns the reason why a member may be alive: another member is connected to it, or
// does not answer. It returns "" if no other member is connected to it.
func (m *Manager) aliveReason(ctx context.Context, members *fsm.Members, dead uint64) string {
	switch name, err := m.witness(ctx, members, dead); {
	case err != nil:
		return err.Error()
	case name != "":
		return name + " is still connected to it"
	}
	return ""
}

// Alive reports whether this member or another one is known to be connected to a member. Autopilot replaces no such member.
func (m *Manager) Alive(ctx context.Context, id uint64) bool {
	if m.Connected(id) {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, m.electionTimeout())
	defer cancel()
	name, err := m.witness(ctx, m.host.View().Members, id)
	return err == nil && name != ""
}

// witness returns the name of another member that is connected to the one with an ID, or "".
func (m *Manager) witness(ctx context.Context, members *fsm.Members, id uint64) (string, error) {
	for _, e := range members.All() {
		runningPeer := e.ID != m.cfg.ID && e.Name != "" && m.Connected(e.ID)
		if e.ID == id || !runningPeer {
			continue
		}
		resp, err := m.host.AskConnected(ctx, e.ID, binary.BigEndian.AppendUint64(nil, id))
		switch {
		case err != nil:
			return "", fmt.Errorf("cannot check whether %s is connected to it: %w", e.Name, err)
		case len(resp) > 0:
			return e.Name, nil
		}
	}
	return "", nil
}

// AnswerConnected tells a peer whether this member is connected to another one. The answer has
// one byte for yes and none for no.
func (m *Manager) AnswerConnected(payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, errMalformed
	}
	if m.Connected(binary.BigEndian.Uint64(payload)) {
		return []byte{1}, nil
	}
	return nil, nil
}
