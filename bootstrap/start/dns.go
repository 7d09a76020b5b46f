package start

import (
	"slices"
	"strings"
)

// addDNSHint adds a failed lookup to a wait for other hosts. While name servers fail, those hosts may well be running,
// so it also drops the remedies that give up their data.
func (e Evidence) addDNSHint(s Step) Step {
	if s.Action != Wait || s.Problem.Reason == "" {
		return s
	}

	unresolved := filter(e.Peers, func(p Peer) bool { return p.Reach == Unresolved && hasURL(s.Problem.URLs, p.URL) })
	if len(unresolved) > 0 && !strings.Contains(s.Problem.Reason, unresolved[0].Failure) {
		s.Problem.Reason += " (" + unresolved[0].Failure + ")"
	}

	reachesAny := slices.ContainsFunc(e.Peers, func(p Peer) bool { return !p.unreachable() })
	discoveryFails := e.Discovery.DNSFails && !reachesAny
	namesFail := slices.ContainsFunc(unresolved, func(p Peer) bool { return p.DNSFails })
	if !discoveryFails && !namesFail {
		return s
	}

	if discoveryFails && !strings.Contains(s.Problem.Reason, e.Discovery.Failure) {
		s.Problem.Reason += " (" + e.Discovery.Failure + ")"
	}

	checkDNS := Problem{}.or(FixSettings, "check that the DNS servers are running and accept queries from this host")
	s.Problem.Remedies = slices.DeleteFunc(slices.Concat(checkDNS.Remedies, s.Problem.Remedies), func(r Remedy) bool {
		return slices.Contains([]Fix{RestoreBackup, ForgetCluster, SetAside}, r.Fix)
	})
	return s
}
