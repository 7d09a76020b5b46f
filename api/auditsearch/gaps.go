package auditsearch

import (
	"fmt"
	"slices"
	"time"
)

// The reasons for a gap. Scripts read them.
const (
	gapUnreachable = "unreachable"
	gapOldVersion  = "old_version" // the member has no handler for searches yet
	gapRemoved     = "removed"
	gapRestored    = "restored"
	gapNoLog       = "no_log"
	gapLevel       = "level"
	gapLate        = "enabled_later"
	gapCompressed  = "compressed"
	gapUnreadable  = "unreadable"
	gapMissing     = "missing"
	gapDropped     = "dropped"
	gapUnwritten   = "unwritten"
	gapCrash       = "crash"
	gapTruncated   = "truncated"

	gapReads = "reads_not_logged"
)

var gapTexts = map[string]string{
	gapUnreachable: "did not respond, so its records are missing",
	gapOldVersion:  "was not searched: it is still starting",
	gapRemoved:     "was removed from the cluster; any log that it wrote is on its host",
	gapRestored:    "was restored or recovered, so records of the previous cluster may be missing, or show changes that were undone",
	gapNoLog:       "has no readable audit log: that requires --audit-log FILE, and an --audit-level other than none",
	gapLevel:       "did not log writes, because of --audit-level denied",
	gapLate:        "ran without this audit log",
	gapCompressed:  "has compressed files, which are not searched",
	gapUnreadable:  "could not read all of its files",
	gapMissing:     "lacks records, because files or lines were deleted or damaged",
	gapDropped:     "dropped records that it could not write in time",
	gapUnwritten:   "has recent records that it could not write yet",
	gapCrash:       "did not record a clean shutdown, and may have lost its last records",
	gapTruncated:   "has truncated records, which are listed as uncertain",

	gapReads: "did not log reads for some or all of this period: that requires --audit-level all",
}

// gap sums up what one member lacks for one reason.
type gap struct {
	Reason   string
	From, To time.Time `json:",omitzero"`
	Records  uint64    `json:",omitempty"`
	Detail   string    `json:",omitempty"`
}

// withGap returns a copy of gaps that includes g, which is older than the others. There is one entry for each
// reason, which bounds the size of a cursor.
func withGap(gaps []gap, g gap) []gap {
	gaps = slices.Clone(gaps)
	i := slices.IndexFunc(gaps, func(other gap) bool { return other.Reason == g.Reason })
	if i < 0 {
		return append(gaps, g)
	}

	gaps[i].From = g.From
	gaps[i].Records += g.Records
	return gaps
}

func (g gap) message(member string) string {
	text, known := gapTexts[g.Reason]
	if !known { // from a newer member
		text = "reports a gap: " + g.Reason
	}
	text = "Member " + member + " " + text

	if g.Records > 0 {
		text += fmt.Sprintf(": %d in total", g.Records)
	}

	from := g.From.UTC().Format(time.RFC3339)
	to := g.To.UTC().Format(time.RFC3339)
	switch {
	case g.To.IsZero():
	case g.From.IsZero():
		text += ", before " + to
	case from == to:
		text += ", at " + to
	default:
		text += ", between " + from + " and " + to
	}

	if g.Detail != "" {
		text += " (" + g.Detail + ")"
	}
	return text + "."
}
