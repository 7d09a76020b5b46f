package doctor

import "github.com/conclave-kv/conclave/internal/pb/conclavepb"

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
		f.add(`found %s with a shared issuer and no claim that names an owner. Such a rule admits no new login, but `+
			`strangers may hold its certificates: find it with "conclave login-rule list", revoke them with `+
			`"conclave login-rule remove NAME", and set it again with an owner`, count(int(n), "login rule"))
	}
	return f
}
