package doctor

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// noticeChecks has the notices that belong to another check than "notices".
var noticeChecks = map[problem.Code]string{
	health.AdoptionUnfinished.Code: "adoption",
	health.PlaintextClients.Code:   "old-clients",
	health.AnonymousClients.Code:   "old-clients",
	health.OldClients.Code:         "old-clients",

	health.ClientCertificatesOverdue.Code: "certificate-ends",
	health.CAExpiring.Code:                "certificate-ends",
	health.CompanyCAExpiring.Code:         "certificate-ends",
	health.OldCAExpiring.Code:             "certificate-ends",
	health.RotationUnfinished.Code:        "certificate-ends",
	health.ClientCAExpired.Code:           "certificate-ends",
	health.PeerCAExpired.Code:             "certificate-ends",
	health.ClientCAEarly.Code:             "certificate-ends",
	health.SecretExpiring.Code:            "certificate-ends",
	health.CAFileExpiring.Code:            "certificate-ends",

	health.DiskSlow.Code:        "member-disks",
	health.DiskStalled.Code:     "member-disks",
	health.InodesLow.Code:       "member-disks",
	health.InodesExhausted.Code: "member-disks",
}

// hasNotice reports whether a member reports a condition about itself.
func hasNotice(r *conclavepb.RaftReport, kind health.Kind) bool {
	return slices.ContainsFunc(r.GetNotices(), func(n *conclavepb.Notice) bool { return n.GetCode() == string(kind.Code) })
}

// noticesOf returns a check that lists what the members have found themselves. Each condition appears once, after
// the members that report it.
func noticesOf(check string) func([]Member) Finding {
	return func(all []Member) (f Finding) {
		conditions := map[string]health.Condition{}
		members := map[string][]string{}
		for _, m := range all {
			for _, n := range m.Raft.GetNotices() {
				c := health.FromNotice(n)
				if cmp.Or(noticeChecks[c.Code], "notices") == check {
					conditions[n.GetMessage()] = c
					members[n.GetMessage()] = append(members[n.GetMessage()], printable(m.label()))
				}
			}
		}

		for _, line := range slices.Sorted(maps.Keys(conditions)) {
			names := slices.Compact(slices.Sorted(slices.Values(members[line])))
			c := printableCondition(conditions[line])
			c.Message = strings.Join(names, ", ") + ": " + c.Message
			f.Add(c)
		}
		return f
	}
}

// printableCondition applies printable to a condition from another host. Commands are quoted when they are shown.
func printableCondition(c health.Condition) health.Condition {
	c.Message = printable(c.Message)
	c.Remedies = slices.Clone(c.Remedies)
	for i, r := range c.Remedies {
		c.Remedies[i].Text = printable(r.Text)
	}
	return c
}
