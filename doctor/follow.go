package doctor

import (
	"github.com/conclave-kv/conclave/internal/health"
)

// following reports members that cannot serve clients because their cluster follows another one.
func following(all []Member) (f Finding) {
	f.Note = "no member reports that it follows another cluster"
	for _, m := range all {
		if source := m.Raft.GetFollows(); source != "" {
			f.Note = "follows " + source + ", which handles the writes"
		}
		if why := m.Raft.GetFollowError(); why != "" && m.Raft.GetRole() != "learner" {
			f.Add(health.FollowBroken.Text(m.label() + " cannot serve clients: " + why))
		}
	}
	return f
}
