package doctor

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// clients warns about the clients that members have recently refused.
func clients(all []Member) (f Finding) {
	var reports []*conclavepb.RaftReport
	for _, m := range all {
		sameMember := func(r *conclavepb.RaftReport) bool { return r.GetMemberId() == m.Raft.GetMemberId() }
		if !slices.ContainsFunc(reports, sameMember) { // several endpoints may lead to one member
			reports = append(reports, m.Raft)
		}
	}

	for _, trouble := range clientTrouble(reports) {
		c := health.FromProto(trouble.GetCondition())
		c.Remedies = append(c.Remedies, health.ShowClients)
		f.Add(c)
	}
	return f
}

// addClients adds the same warnings to a status, together with the clients' names.
func (s *statusBuilder) addClients() { s.status.ClientTrouble = clientTrouble(s.reports) }

// clientTrouble returns one entry for each cause that any member reports.
func clientTrouble(reports []*conclavepb.RaftReport) []*conclavepb.ClientTrouble {
	var parts []*conclavepb.ClientTrouble
	members := map[string][]string{} // by code
	for _, r := range reports {
		for _, part := range r.GetClientTrouble() {
			parts = append(parts, part)
			members[part.GetCode()] = append(members[part.GetCode()], printable(r.GetName()))
		}
	}

	merged := conclavepb.MergeTrouble(parts)
	for _, trouble := range merged {
		kind := health.Condition{Code: problem.Code(trouble.GetCode())}.Kind()
		if kind.Label != health.ClientsLabel {
			kind = health.OtherClientTrouble
		}

		trouble.Condition = kind.New(health.Args{
			"members": strings.Join(slices.Sorted(slices.Values(members[trouble.GetCode()])), ", "),
			"times":   pluralize(int(trouble.GetCount()), "time"),
			"age":     time.Duration(trouble.GetLastSeconds()) * time.Second,
			"code":    printable(trouble.GetCode()),
		}).Proto()
	}
	return merged
}
