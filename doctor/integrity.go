package doctor

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// scrubGrace is how long a scrub may take, after twice its interval, before it counts as overdue.
const scrubGrace = 24 * time.Hour

// integrity finds damaged and lost values, failing disks, and scrubs that do not complete.
func integrity(all []Member) (f Finding) {
	var reports []*conclavepb.RaftReport
	var lost, lostCurrent int64
	var keys []string
	for _, m := range all {
		r := m.Raft.GetIntegrity()
		if r == nil {
			continue
		}
		reports = append(reports, m.Raft)
		f.memberIntegrity(m.label(), r)
		lost = max(lost, r.GetLostValues())
		keys = append(keys, r.GetLostKeys()...)
		lostCurrent = max(lostCurrent, r.GetLostValues()-r.GetLostEarlierValues())
	}
	if len(reports) == 0 {
		return Finding{Skipped: "no member reports on checksums"}
	}

	if lost > 0 {
		slices.Sort(keys)
		kind := health.ValuesLost
		if lostCurrent == 0 {
			kind = health.HistoryLost
		}
		keyList := cmp.Or(strings.Join(slices.Compact(keys), ", "), "the members' logs name the keys")
		f.Add(kind.New(health.Args{"values": pluralize(int(lost), "value"), "keys": keyList}))
	}

	f.Note, _, _ = describeIntegrity(reports)
	return f
}

func (f *Finding) memberIntegrity(name string, r *conclavepb.IntegrityReport) {
	switch n := int(r.GetDamagedValues() + r.GetMissingValues()); {
	case r.GetDiskFailing():
		f.Add(health.DiskFailing.New(health.Args{"member": name, "number": r.GetRecentRepairs()}))
	case n > 0 && r.GetRepairError() != "":
		f.Add(health.ValuesUnrepaired.New(health.Args{
			"member":   name,
			"values":   pluralize(n, "damaged value"),
			"obstacle": r.GetRepairError(),
		}))
	case n > 0:
		f.Add(health.ValuesDamaged.New(health.Args{"member": name, "values": pluralize(n, "damaged value")}))
	}

	sinceScrub := r.GetRunningSeconds()
	if r.ScrubbedSeconds != nil {
		sinceScrub = r.GetScrubbedSeconds()
	}
	switch interval := r.GetScrubIntervalSeconds(); {
	case r.GetScrubError() != "":
		f.Add(health.ScrubFailing.New(health.Args{"member": name, "error": r.GetScrubError()}))
	case interval > 0 && min(sinceScrub, r.GetRunningSeconds()) > 2*interval+scrubGrace.Seconds():
		f.Add(health.ScrubOverdue.New(health.Args{"member": name, "time": approxDuration(inSeconds(sinceScrub))}))
	}
}

// describeIntegrity summarizes reports that have an IntegrityReport. age is that of the oldest of the
// members' last scrubs, and negative if a member has completed none.
func describeIntegrity(reports []*conclavepb.RaftReport) (text, state string, age time.Duration) {
	var unprotected, unscrubbed, disabled []string
	var repairs, lost int64
	pending := map[string][]string{} // the members, by what their checksums wait for
	state = OK

	for _, report := range reports {
		r := report.GetIntegrity()
		name := cmp.Or(report.GetName(), report.GetMemberId())
		if !r.GetChecksums() {
			unprotected = append(unprotected, name)
		}
		if reason := r.GetChecksumsPending(); reason != "" {
			pending[reason] = append(pending[reason], name)
		}
		if r.GetScrubIntervalSeconds() == 0 {
			disabled = append(disabled, name)
		} else if r.ScrubbedSeconds == nil {
			unscrubbed = append(unscrubbed, name)
		}

		age = max(age, inSeconds(r.GetScrubbedSeconds()))
		repairs += r.GetRecentRepairs()
		lost = max(lost, r.GetLostValues())
		if !r.GetChecksums() || r.GetRecentRepairs()+r.GetDamagedValues()+r.GetMissingValues()+r.GetLostValues() > 0 || r.GetScrubError() != "" {
			state = Warning
		}
	}

	onMembers := func(names []string) string {
		if len(names) == len(reports) {
			return ""
		}
		slices.Sort(names)
		return " on " + strings.Join(names, ", ")
	}

	parts := []string{"checksums active", "last scrub " + approxDuration(age) + " ago"}
	if len(unprotected) > 0 {
		var reasons []string
		for _, reason := range slices.Sorted(maps.Keys(pending)) {
			if names := pending[reason]; len(names) < len(unprotected) {
				reason = strings.Join(slices.Sorted(slices.Values(names)), ", ") + ": " + reason
			}
			reasons = append(reasons, reason)
		}
		parts[0] = "checksums not active" + onMembers(unprotected) + " (" + strings.Join(append(reasons, "docs/damage.md"), "; ") + ")"
	}

	if len(disabled) > 0 {
		parts[1] = "scrub disabled" + onMembers(disabled)
		age = -1
	} else if len(unscrubbed) > 0 {
		parts[1] = "first scrub pending" + onMembers(unscrubbed)
		age = -1
	}

	if repairs > 0 {
		parts = append(parts, pluralize(int(repairs), "repair")+" in 24 hours")
	}
	if lost > 0 {
		parts = append(parts, pluralize(int(lost), "value")+" lost")
	}
	return strings.Join(parts, ", "), state, age
}

// addIntegrity adds the state of checksums, scrubs and repairs. The check integrity has the problems.
func (s *statusBuilder) addIntegrity() {
	reports := slices.DeleteFunc(slices.Clone(s.reports), func(r *conclavepb.RaftReport) bool { return r.GetIntegrity() == nil })
	if len(reports) == 0 {
		return
	}
	text, state, age := describeIntegrity(reports)
	d := s.addDetail("Integrity", state, text)
	if age >= 0 {
		d.Time = timestamp(s.Now.Add(-age))
	}
}

func inSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
