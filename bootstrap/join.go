package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrMismatch: this member cannot join the running cluster, because its own list of peers and the cluster's
// have different members. This may be temporary: the member that responded may not have applied a recent
// change yet.
var ErrMismatch = errors.New("the running cluster has different members")

// Running is a running cluster, as one of its members lists it.
type Running struct {
	ClusterID uint64
	// Members have the names they published, "" before that.
	Members []Member
	// Served: one of the members has published its client URLs. Initial members that still wait
	// for each other have not.
	Served bool
	Recovered
}

// Recovered describes a cluster that was recovered from a survivor of others; zero if it was
// not.
type Recovered struct {
	From []uint64 // the ids of those clusters
	At   string   // RFC 3339
}

// Join returns the plan of a member that was added to a running cluster, with the names and
// URLs of p and the ids of the cluster. Both must have the same members by their peer URLs, as
// etcd requires. Host names may be resolved to compare them (hosts nil: by the system). Errors
// are ErrMismatch, or ErrRefused if waiting does not help.
func (p Plan) Join(ctx context.Context, hosts HostLookup, running Running) (Plan, error) {
	selfIndex, err := p.findSelf(ctx, hosts, running)
	if err != nil {
		return Plan{}, err
	}
	p = p.groupUnnamed(running.Members)
	if len(running.Members) != len(p.Members) {
		return Plan{}, mismatchf("member count is unequal: %d initial members are configured (%s), but the cluster has %d: %s",
			len(p.Members), p, len(running.Members), p.mismatchHint(ctx, hosts, running.Members, selfIndex))
	}
	return p.withClusterIDs(ctx, hosts, running, selfIndex)
}

// Adopt is Join for an initial member whose host has lost its data. Its own list of peers may be
// out of date, so the cluster's list is used.
func (p Plan) Adopt(ctx context.Context, hosts HostLookup, running Running) (Plan, error) {
	selfIndex, err := p.findSelf(ctx, hosts, running)
	if err != nil {
		return Plan{}, err
	}
	p.ClusterID = running.ClusterID
	p.Self = running.Members[selfIndex].ID
	p.Members = slices.Clone(running.Members)
	p.Recovered = running.Recovered
	p.Members[selfIndex].Name = p.Name
	return p, nil
}

// findSelf returns this member's index in the running cluster. It must have been added, and never started.
func (p Plan) findSelf(ctx context.Context, hosts HostLookup, running Running) (selfIndex int, err error) {
	selfIndex, err = find(ctx, hosts, running.Members, p.PeerURLs)
	if err != nil {
		return selfIndex, fmt.Errorf("compare the initial members with the cluster's members: %w", err)
	}
	if selfIndex < 0 {
		return selfIndex, mismatchf("member %q with peer URL %s is not in the cluster yet (it has %s): run \"conclave member add %s --peer-urls=%s\" on the cluster first, "+
			"and start this host with the flags that the command prints",
			p.Name, strings.Join(p.PeerURLs, ","), formatMembers(running.Members), p.Name, strings.Join(p.PeerURLs, ","))
	}
	if existing := running.Members[selfIndex]; existing.Name != "" {
		return selfIndex, Refusef("member %x of the cluster (%s) was already started as %q with another data directory: start it with that directory or, if it is lost, "+
			"run \"conclave member readmit %s\" on the cluster, and start this host with an empty data directory and the flags that the command prints",
			existing.ID, strings.Join(existing.PeerURLs, ","), existing.Name, existing.Name)
	}
	return selfIndex, nil
}

// groupUnnamed returns the plan with the URLs of unnamed members grouped as in the cluster. The list
// that "member add" prints does not say which of these URLs belong together.
func (p Plan) groupUnnamed(running []Member) Plan {
	out := p
	out.Members = nil
	var unnamed []Member
	for _, m := range p.Members {
		if m.Name == "" {
			unnamed = append(unnamed, m)
		} else {
			out.Members = append(out.Members, m)
		}
	}

	for _, clusterMember := range running {
		belongs := func(m Member) bool {
			return slices.ContainsFunc(clusterMember.PeerURLs, func(u string) bool { return SameURL(u, m.PeerURLs[0]) })
		}
		var merged Member
		for _, m := range unnamed {
			if belongs(m) {
				merged.PeerURLs = append(merged.PeerURLs, m.PeerURLs...)
			}
		}
		if len(merged.PeerURLs) > 1 {
			unnamed = append(slices.DeleteFunc(unnamed, belongs), merged)
		}
	}

	out.Members = append(out.Members, unnamed...)
	return out
}

// SameMembers reports whether two lists have the same members, by their peer URLs.
// Host names may be resolved for that (hosts nil: by the system). localhost is its
// address, since no certificate is compared.
func SameMembers(ctx context.Context, hosts HostLookup, peers []Peer, members []Member) (bool, error) {
	if len(peers) != len(members) {
		return false, nil
	}
	for _, p := range peers {
		alike := func(m Member) bool { return slices.EqualFunc(m.PeerURLs, p.PeerURLs, SameURL) }
		if slices.ContainsFunc(members, alike) {
			continue
		}
		if at, err := find(ctx, hosts, members, p.PeerURLs); at < 0 {
			return false, err
		}
	}
	return true, nil
}

// Find returns the id of the member that has these peer URLs, 0 for none.
func (r Running) Find(ctx context.Context, hosts HostLookup, urls []string) (uint64, error) {
	at, err := find(ctx, hosts, r.Members, urls)
	if at < 0 {
		return 0, err
	}
	return r.Members[at].ID, nil
}

// withClusterIDs gives the plan's members the cluster's ids.
func (p Plan) withClusterIDs(ctx context.Context, hosts HostLookup, running Running, selfIndex int) (Plan, error) {
	out := p
	out.ClusterID = running.ClusterID
	out.Members = nil
	out.Recovered = running.Recovered

	for i, clusterMember := range running.Members {
		planIndex, err := find(ctx, hosts, p.Members, clusterMember.PeerURLs)
		if err != nil {
			return Plan{}, fmt.Errorf("compare the initial members with the cluster's members: %w", err)
		}
		if planIndex < 0 {
			return Plan{}, mismatchf("unmatched member while checking PeerURLs: member %x of the cluster has %s, which is not among the configured initial members (%s): %s",
				clusterMember.ID, strings.Join(clusterMember.PeerURLs, ","), p, p.mismatchHint(ctx, hosts, running.Members, selfIndex))
		}

		if i == selfIndex {
			out.Self = clusterMember.ID
		}
		out.Members = append(out.Members, Member{ID: clusterMember.ID, Name: cmp.Or(clusterMember.Name, p.Members[planIndex].Name), PeerURLs: clusterMember.PeerURLs})
	}
	return out, nil
}

// mismatchHint returns advice on how to make the list of peers match the cluster's. With SRV records, those must
// be corrected, because --initial-cluster cannot be combined with them.
func (p Plan) mismatchHint(ctx context.Context, hosts HostLookup, members []Member, selfIndex int) string {
	if p.Domain == "" {
		return "set --initial-cluster " + p.suggestInitialCluster(members, selfIndex)
	}

	without := func(a, b []Member) string {
		var urls []string
		for _, m := range a {
			if at, _ := find(ctx, hosts, b, m.PeerURLs); at < 0 {
				urls = append(urls, strings.Join(m.PeerURLs, ","))
			}
		}
		return strings.Join(urls, " ")
	}

	var steps []string
	if surplus := without(p.Members, members); surplus != "" {
		steps = append(steps, fmt.Sprintf("remove the SRV record of %s for %s, which is not a member", p.Domain, surplus))
	}
	if missing := without(members, p.Members); missing != "" {
		steps = append(steps, fmt.Sprintf("publish an SRV record of %s for %s, which is a member", p.Domain, missing))
	}
	return strings.Join(steps, ", and ")
}

// suggestInitialCluster is the cluster as a value for --initial-cluster.
func (p Plan) suggestInitialCluster(members []Member, selfIndex int) string {
	named := Plan{Members: slices.Clone(members)}
	for i := range named.Members {
		switch m := &named.Members[i]; {
		case i == selfIndex:
			m.Name = p.Name
		case m.Name == "":
			m.Name = fmt.Sprintf("%x", m.ID)
		}
	}
	return named.String()
}

// find returns which member has these URLs, -1 for none.
func find(ctx context.Context, hosts HostLookup, members []Member, urls []string) (int, error) {
	var errs error
	for i, m := range members {
		same, err := sameURLs(ctx, hosts, m.PeerURLs, urls)
		if same {
			return i, nil
		}
		errs = errors.Join(errs, err)
	}
	return -1, errs
}

func formatMembers(members []Member) string {
	parts := make([]string, 0, len(members))
	for _, m := range members {
		parts = append(parts, strings.Join(m.PeerURLs, ","))
	}
	return strings.Join(parts, " ")
}

func mismatchf(format string, args ...any) error {
	return &markedError{err: fmt.Errorf(format, args...), sentinel: ErrMismatch}
}
