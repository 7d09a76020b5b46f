package timeline

import (
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Reasons why a time has no revision.
var (
	// ErrTooEarly means that the revision is compacted, or older than the recorded times.
	ErrTooEarly = errors.New("the history does not reach back that far")
	// errUncertain means that the revisions around the time have no time.
	errUncertain = errors.New("revisions around that time have no reliable time")
	// errNotRecorded means that there are no times at all.
	errNotRecorded = errors.New("the times of revisions are not recorded")
)

// Revision returns the revision from the response to a lookup of at, or says why there is none. Errors:
// ErrTooEarly, errUncertain, errNotRecorded.
func Revision(at time.Time, r *conclavepb.LookupResponse) (int64, error) {
	var err error
	switch r.GetOutcome() {
	case conclavepb.LookupOutcome_LOOKUP_OUTCOME_FOUND:
		return r.GetRevision(), nil
	case conclavepb.LookupOutcome_LOOKUP_OUTCOME_TOO_EARLY:
		err = ErrTooEarly
		if r.GetEarliestTime() != 0 {
			err = fmt.Errorf("%w; the earliest available time is %s", err, Format(time.Unix(r.GetEarliestTime(), 0).In(at.Location())))
		}
	case conclavepb.LookupOutcome_LOOKUP_OUTCOME_UNCERTAIN:
		err = fmt.Errorf("%w (%d to %d): a member's clock was wrong, or they were restored or copied from another cluster; specify a revision instead",
			errUncertain, r.GetFirstUntimed(), r.GetLastUntimed())
	default:
		err = fmt.Errorf("%w: specify a revision instead", errNotRecorded)
	}
	return 0, fmt.Errorf("no revision for %s: %w", Format(at), err)
}

// Describe returns a sentence that names the time, its zone, and the revision that a lookup found for it.
func Describe(at time.Time, r *conclavepb.LookupResponse) string {
	text := fmt.Sprintf("Using revision %d for %s", r.GetRevision(), Format(at))
	if written := r.GetRevisionTime(); written != 0 && written != at.Unix() {
		text += "; it was written at " + Format(time.Unix(written, 0).In(at.Location()))
	}
	return text + "."
}
