package membership

import (
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// requestLifetime is how long a request to join counts. Hosts repeat it, to every member, so a
	// new leader knows them already.
	requestLifetime = 10 * time.Second
	maxRequests     = 64
)

// joinRequests are the hosts that ask to join, by autopilot.Host.Key.
type joinRequests struct {
	mu    sync.Mutex
	hosts map[string]joinRequest
}

type joinRequest struct {
	autopilot.Host
	at time.Time
}

// Request records that a host asks to join. The caller has verified its identity.
func (m *Manager) Request(h autopilot.Host) {
	e := m.memberAt(m.host.View().Members, h.PeerURLs)
	// A host without an ID recognizes its new member by the URLs, until that member has started.
	unclaimed := e.Name == "" && e.ID != h.Refused
	sameByURL := h.ID == 0 && unclaimed && slices.EqualFunc(e.PeerURLs, h.PeerURLs, m.cfg.SameURL)
	added := e.ID != 0 && (e.ID == h.ID || sameByURL)
	h.Replaces = e.ID

	r := &m.requests
	r.mu.Lock()
	defer r.mu.Unlock()
	switch _, known := r.hosts[h.Key()]; {
	case added:
		delete(r.hosts, h.Key())
	case m.cfg.Autopilot != nil && (known || len(r.hosts) < maxRequests):
		r.hosts[h.Key()] = joinRequest{h, time.Now()}
	}
}

// memberAt returns the member that has one of the URLs, or the zero value.
func (m *Manager) memberAt(members *fsm.Members, urls []string) fsm.Member {
	for _, e := range members.All() {
		if m.overlap(e.PeerURLs, urls) {
			return e
		}
	}
	return fsm.Member{}
}

// standbys returns the hosts that are waiting to be added, sorted by name. It forgets the others. A
// request is only evidence of lost data for the member that had the address when it arrived: a later
// one may be the host itself.
func (m *Manager) standbys(now time.Time) (hosts []autopilot.Host) {
	members := m.host.View().Members
	r := &m.requests
	r.mu.Lock()
	defer r.mu.Unlock()

	for key, req := range r.hosts {
		h := req.Host
		obsolete := now.Sub(req.at) > requestLifetime || members.Removed(req.ID) || !isValid(req.Host)
		if h.Replaces = m.memberAt(members, h.PeerURLs).ID; h.Replaces != 0 {
			obsolete = obsolete || h.Replaces != req.Replaces || m.Connected(h.Replaces)
		}
		if obsolete {
			delete(r.hosts, key)
			continue
		}
		_, h.Removed = members.LastRemoved(func(f fsm.Former) bool { return m.overlap(f.PeerURLs, h.PeerURLs) })
		hosts = append(hosts, h)
	}

	slices.SortFunc(hosts, func(a, b autopilot.Host) int { return autopilot.CompareNames(a.Name, b.Name) })
	return hosts
}

func isValid(h autopilot.Host) bool { return h.Valid == nil || h.Valid() }

// overlap reports whether two lists have a URL in common, in any spelling.
func (m *Manager) overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(u string) bool {
		return slices.ContainsFunc(b, func(v string) bool { return m.cfg.SameURL(u, v) })
	})
}

// covers reports whether a list has all of the URLs, in any spelling.
func (m *Manager) covers(list, urls []string) bool {
	return !slices.ContainsFunc(urls, func(u string) bool { return !m.overlap([]string{u}, list) })
}
