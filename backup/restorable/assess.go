package restorable

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// confirmationTTL is how long a confirmation is valid. Members repeat it every minute or two.
	confirmationTTL = 5 * time.Minute
	// handoverGrace is how long an election or a first snapshot may delay the backups.
	handoverGrace = 10 * time.Second
)

// Assessment is the state of a cluster's automatic backups.
type Assessment struct {
	// Enabled reports whether any member has --backup-to.
	Enabled bool
	// Point is the newest one in any store, nil if there is none.
	Point *Point
	// Continuous is the report of the member that ships with the least lag. It is nil without
	// --backup-continuous.
	Continuous *conclavepb.ContinuousReport
	// Notes need no action.
	Notes    []string
	problems []problem
}

// Point is the newest state that can be restored from a store.
type Point struct {
	Revision int64
	// Age is the period whose writes a restore would lose.
	Age time.Duration
	// Confirmed is how long ago the store was seen to have the point, negative if it was not.
	Confirmed    time.Duration
	Confirmation Confirmation
}

// Confirmation says whether the store is known to have a point.
type Confirmation int

// The values of Confirmation.
const (
	Recent    Confirmation = iota
	Pending                // the leader has just changed
	Overdue                // an Unconfirmed problem
	ByCommand              // an exec: store cannot be listed
)

// TakesBackups reports whether it is a member's turn to store backups and to confirm them.
func TakesBackups(r *conclavepb.RaftReport) bool {
	return r.GetBackup() != nil && (r.Backup.Own || r.Leader == r.MemberId)
}

// Assess is a pure function of the reports of the members that responded.
func Assess(reports []*conclavepb.RaftReport) (a Assessment) {
	var sharing []*conclavepb.RaftReport
	for _, r := range reports {
		if r.Backup == nil {
			continue
		}

		a.Enabled = true
		a.addFaults(r)
		if r.Backup.Own {
			a.addStore(r)
		} else {
			sharing = append(sharing, r)
		}
		if c := r.Backup.Continuous; a.Continuous == nil || hasLessLag(c, a.Continuous) {
			a.Continuous = c
		}
	}

	if len(sharing) > 0 {
		a.addStore(authoritativeReport(sharing))
		a.compareSettings(reports, sharing)
	}
	return a
}

func hasLessLag(c, other *conclavepb.ContinuousReport) bool {
	return c.GetShipping() && (!other.Shipping || c.LagSeconds < other.LagSeconds)
}

// authoritativeReport returns the report that counts for a shared store. That is the leader's, since the
// others still report a backup that it found missing. A new leader may not have asked them yet.
func authoritativeReport(sharing []*conclavepb.RaftReport) *conclavepb.RaftReport {
	if i := slices.IndexFunc(sharing, TakesBackups); i >= 0 {
		leader := sharing[i]
		established := seconds(leader.LeaderSeconds) > handoverGrace
		if established || leader.Backup.GetStored().GetName() != "" {
			return leader
		}
	}

	// Otherwise use the report with the newest snapshot. Reports without one sort last.
	return slices.MinFunc(sharing, func(a, b *conclavepb.RaftReport) int {
		x, y := a.Backup.GetStored(), b.Backup.GetStored()
		if x.GetName() == "" || y.GetName() == "" {
			return len(y.GetName()) - len(x.GetName())
		}
		return cmp.Compare(x.AgeSeconds, y.AgeSeconds)
	})
}

// addStore assesses the store that a report describes.
func (a *Assessment) addStore(r *conclavepb.RaftReport) {
	p := pointOf(r)
	a.addStoreFaults(r, p)
	if p == nil {
		return
	}
	a.note("newest snapshot: " + r.Backup.GetStored().GetName())
	if a.Point == nil || p.Age < a.Point.Age {
		a.Point = p
	}
}

// pointOf returns the newest snapshot in a member's store, or the end of the segments that continue it.
func pointOf(r *conclavepb.RaftReport) *Point {
	s := r.Backup.GetStored()
	c := r.Backup.Continuous
	if s.GetName() == "" {
		return nil
	}

	p := &Point{Revision: s.Revision, Age: seconds(s.AgeSeconds), Confirmed: seconds(s.GetConfirmedSeconds())}
	if c.GetShipping() && !c.NeedsSnapshot && c.Revision >= max(s.Revision, 1) {
		p.Revision = c.Revision
		p.Age = min(p.Age, seconds(c.LagSeconds))
		p.Confirmed = max(p.Confirmed, seconds(c.ConfirmedSeconds))
	}
	if s.ConfirmedSeconds == nil || s.Command {
		p.Confirmed = -1
	}

	switch {
	case s.Command:
		p.Confirmation = ByCommand
	case p.Confirmed >= 0 && p.Confirmed <= confirmationTTL:
		p.Confirmation = Recent
	case !r.Backup.Own && seconds(r.LeaderSeconds) <= confirmationTTL:
		p.Confirmation = Pending
	default:
		p.Confirmation = Overdue
	}
	return p
}

func (a *Assessment) note(text string) {
	if text != "" && !slices.Contains(a.Notes, text) {
		a.Notes = append(a.Notes, text)
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
