package doctor

import (
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// loginRules finds stored login rules that may have issued certificates to strangers.
func loginRules(all []Member) (f Finding) {
	var latest *conclavepb.RaftReport
	for _, m := range all {
		reports := m.Raft != nil && m.Raft.OwnerlessLoginRules != nil
		if reports && m.Raft.GetAppliedIndex() >= latest.GetAppliedIndex() {
			latest = m.Raft
		}
	}
	if latest == nil {
		return Finding{Skipped: "the members run a version that does not check its login rules"}
	}
	if n := latest.GetOwnerlessLoginRules(); n > 0 {
		f.Add(health.LoginRuleOwnerless.New(health.Args{"rules": pluralize(int(n), "login rule")}))
	}
	return f
}
