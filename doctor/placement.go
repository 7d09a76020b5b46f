package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// placement is how the voters are spread over failure domains, such as zones or nodes.
type placement struct {
	reported bool // by any member
	voters   int
	votersIn map[string]int
	unknown  []string // the voters that report no domain
}

func placementOf(all []Member, domain func(*conclavepb.RaftReport) string) placement {
	domainOf := map[string]string{}
	for _, r := range reportsOf(all) {
		if name := domain(r); name != "" {
			domainOf[r.GetMemberId()] = printable(name)
		}
	}

	p := placement{reported: len(domainOf) > 0, votersIn: map[string]int{}}
	for _, s := range votersOf(newestReport(all)) {
		p.voters++
		if name := domainOf[s.GetId()]; name != "" {
			p.votersIn[name]++
		} else {
			p.unknown = append(p.unknown, cmp.Or(s.GetName(), s.GetId()))
		}
	}

	slices.Sort(p.unknown)
	return p
}

// critical returns the domains without which the voters are not a quorum.
func (p placement) critical() (domains []string) {
	for _, name := range slices.Sorted(maps.Keys(p.votersIn)) {
		if p.voters-p.votersIn[name] <= p.voters/2 {
			domains = append(domains, name)
		}
	}
	return domains
}

// effectOfLoss describes the loss of one domain if none is critical.
func effectOfLoss(all []Member) string {
	for _, s := range votersOf(newestReport(all)) {
		if lacksSpace(reportsOf(all), s.GetId()) {
			return "while a voter's disk is full, the loss of one may stop writes"
		}
	}
	return "the quorum survives the loss of any one"
}

// zones checks that the voters outside of each zone are a quorum.
func zones(all []Member) (f Finding) {
	p := placementOf(all, (*conclavepb.RaftReport).GetZone)
	if !p.reported {
		return Finding{Skipped: "no member reports a --zone"}
	}

	for _, zone := range p.critical() {
		f.Add(health.ZoneCritical.New(health.Args{"zone": zone, "number": p.votersIn[zone], "voters": pluralize(p.voters, "voter")}))
	}

	switch {
	case p.voters == 0:
		f.Unknown = "not checked: no member knows the membership yet"
	case len(p.unknown) > 0:
		f.Unknown = "the zone of " + strings.Join(p.unknown, ", ") + " is unknown (no --zone, or no response)"
	case len(f.Problems) == 0:
		f.Note = fmt.Sprintf("%d zones; %s", len(p.votersIn), effectOfLoss(all))
	}
	return f
}

// nodes notes a Kubernetes node whose loss would cost the quorum. Unlike zones, nodes are reported without the
// operator's choice, so neither a laptop's single node nor a member that reports none may change the exit code.
func nodes(all []Member) (f Finding) {
	p := placementOf(all, (*conclavepb.RaftReport).GetKubernetesNode)
	switch {
	case !p.reported:
		return Finding{Skipped: "no member reports a Kubernetes node"}
	case p.voters < 3:
		return Finding{Skipped: "fewer than 3 voters tolerate no failure, wherever they run"}
	}

	for _, node := range p.critical() {
		f.Add(health.NodeCritical.New(health.Args{"node": node, "number": p.votersIn[node], "voters": pluralize(p.voters, "voter")}))
	}

	switch {
	case len(f.Conditions) > 0:
	case len(p.unknown) > 0:
		f.Skipped = "the node of " + strings.Join(p.unknown, ", ") + " is unknown (not reported, or no response)"
	default:
		f.Note = fmt.Sprintf("%d nodes; %s", len(p.votersIn), effectOfLoss(all))
	}
	return f
}

// addZones adds the result of the check. A bad placement leaves the cluster healthy: it may be all that
// a site can offer.
func (s *statusBuilder) addZones() {
	const label = "Zones"
	if len(s.reports) == 0 {
		return
	}

	switch r := s.results["zones"]; r.State {
	case Failed:
		s.addConditionDetail(label, r.Conditions[0])
	case OK, Unknown:
		s.addDetail(label, r.State, r.Note)
	}
}
