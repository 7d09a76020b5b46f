package bootstrap

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Member is one member of the bootstrap set.
type Member struct {
	ID       uint64 // from MemberID; printed as lower-case hex
	Name     string // a label until the member publishes its own
	PeerURLs []string
}

// Plan describes the cluster that is to be formed, as one member sees it.
//
// All members must have the same plan, except for names and the fields that describe the member
// itself. Equal cluster ids mean equal plans, because the ids are computed from every peer URL
// and the token.
type Plan struct {
	Token     string
	ClusterID uint64
	Self      uint64   // id of this member, one of Members
	Members   []Member // sorted by ID

	Name       string   // of this member
	PeerURLs   []string // of this member, as its peers know it
	ClientURLs []string // of this member; empty if neither configured nor found
	Domain     string   // domain whose SRV records name the members; empty for other sources
	Secure     bool     // this member's peer URLs are all https (or unixs)
	JoinOnly   string   // see Answer.JoinOnly
	Recovered           // of the cluster that this member joins
}

// String returns the plan as a value for --initial-cluster, sorted by name. Names may differ
// from member to member; see Canonical.
func (p Plan) String() string {
	pairs := make([]string, 0, len(p.Members))
	for _, m := range p.Members {
		for _, u := range m.PeerURLs {
			pairs = append(pairs, m.Name+"="+u)
		}
	}
	slices.Sort(pairs)
	return strings.Join(pairs, ",")
}

// Canonical returns, on one line without names, what must be the same on all members. Two plans
// have the same line exactly if their cluster ids are equal. Use it to compare plans with
// peers, and to show a difference.
func (p Plan) Canonical() string {
	parts := make([]string, 0, len(p.Members))
	for _, m := range p.Members {
		parts = append(parts, fmt.Sprintf("%x=%s", m.ID, strings.Join(m.PeerURLs, ",")))
	}
	return strings.Join(parts, " ")
}

// newPlan computes the IDs and sorts the members. It validates the answer, so that a bug in a source cannot
// form a cluster.
func newPlan(a Answer, token string, running bool) (Plan, error) {
	token = cmp.Or(a.Token, token)
	if err := checkPeers(a.Peers, running); err != nil {
		return Plan{}, err
	}

	p := Plan{Token: token, ClientURLs: slices.Clone(a.ClientURLs), JoinOnly: a.JoinOnly}
	ids := make([]uint64, 0, len(a.Peers))
	for i, peer := range a.Peers {
		urls := slices.Sorted(slices.Values(peer.PeerURLs))
		m := Member{ID: MemberID(urls, token), Name: peer.Name, PeerURLs: urls}
		if i == a.Self {
			p.Self = m.ID
			p.Name = m.Name
			p.PeerURLs = slices.Clone(urls)
		}
		p.Members = append(p.Members, m)
		ids = append(ids, m.ID)
	}

	slices.SortFunc(p.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	p.ClusterID = ClusterID(ids)
	p.Secure = !slices.ContainsFunc(p.PeerURLs, func(u string) bool {
		return !strings.HasPrefix(u, "https://") && !strings.HasPrefix(u, "unixs://")
	})
	return p, nil
}

// checkPeers validates a list of initial members: at most MaxPeers, with unique names and unique URLs, which
// also makes the IDs unique. In a running cluster, members that have never started have no name.
func checkPeers(peers []Peer, running bool) error {
	if len(peers) > MaxPeers {
		return Refusef("%d initial members are listed; the maximum is %d", len(peers), MaxPeers)
	}

	names := make(map[string]bool)
	owner := make(map[string]int) // by URL, however it is spelled
	for i, p := range peers {
		unnamed := running && p.Name == ""
		if err := CheckName(p.Name); err != nil && !unnamed {
			return Refusef("initial member with %s: %w", strings.Join(p.PeerURLs, ","), err)
		}
		if names[p.Name] && !unnamed {
			return Refusef("two initial members are named %q; each member needs a unique name", p.Name)
		}
		names[p.Name] = true

		if len(p.PeerURLs) == 0 {
			return Refusef("initial member %q has no peer URL", p.Name)
		}
		for j, u := range p.PeerURLs {
			ownerIndex, taken := owner[normalizeURL(u)]
			// One member may list different spellings of a URL, but not the same spelling twice.
			if taken && (ownerIndex != i || slices.Contains(p.PeerURLs[:j], u)) {
				return Refusef("duplicate url %s among the initial members (%q and %q); list it once", u, peers[ownerIndex].Name, p.Name)
			}
			owner[normalizeURL(u)] = i
		}
	}
	return nil
}
