package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Result describes a state that Build has created.
type Result struct {
	Plan
	// Path is the file with the state.
	Path string
	// Base is the snapshot that was used. Skipped has the errors of better ones that were unusable.
	Base    backup.Name
	Skipped []error
	// At is the restored state, and End is the newest one, whose revocations it has.
	At, End segment.Point
	// Unknown says why more than the last seconds of revocations may be missing after End. It is
	// empty if continuous backup is intact up to its newest segment.
	Unknown string
	// LostValues names the values that the cluster had lost, and of which the backups have no copy either.
	LostValues string
	// Revoked describes the changes after At that stay in effect.
	Revoked []string
	// OldAccess is the source of the changes after End, if there is one. RevokedLater describes them.
	OldAccess    Access
	RevokedLater []string
	// Trust has the built-in CAs, nil if there are none. KeptCAs is the result of Request.KeepCAs.
	Trust   *conclavepb.Trust
	KeptCAs bool
	// Bump is the amount by which the importer must raise the revision.
	Bump uint64

	// newest is the access at End, if it has been read. beside is as for fsm.KeepSuccessorRevocations.
	newest *fsm.Access
	beside bool
	forks  []Fork
}

// Build is Replay and Complete, for a restore that takes nothing from old data.
func (p Plan) Build(ctx context.Context, path string) (r Result, err error) {
	if r, err = p.Replay(ctx, path); err != nil {
		return r, err
	}
	err = r.Complete(OldData{}, "")
	return r, err
}

// Replay writes the state at the target to path, as a snapshot without a checksum. If the target
// is not the newest state, or values were lost, it needs space for a second file. After an error, the caller removes path.
func (p Plan) Replay(ctx context.Context, path string) (r Result, err error) {
	if p.file != nil {
		r, err = p.copyFile(ctx, path)
	} else {
		r, err = p.replayWindow(ctx, path)
	}
	r.Path = path
	return r, err
}

// Complete applies what the hosts' old data knows to the result of Replay, and decides about the revision and the CAs.
// accessFile is the file that old.Access identifies. If only the choice of CAs or a Fork stops it, it sets Trust.
func (r *Result) Complete(old OldData, accessFile string) error {
	if r.Margin > 0 {
		highest := max(max(r.Choice.Newest, r.At.Revision)+r.skippedRevisions, old.Revision)
		r.Bump = uint64(highest-r.At.Revision) + r.Margin
	}
	if old.Access.Exists() {
		if err := r.keepOldAccess(old.Access, accessFile); err != nil {
			return err
		}
	}

	ledger, err := fsm.ReadLedger(r.Path)
	if err != nil {
		return err
	}
	if r.Trust = ledger.Trust(); r.Trust != nil {
		if r.KeptCAs, err = r.KeepCAs(*r); err != nil {
			return err
		}
	}
	return r.checkForks()
}

// replayWindow writes the state at the target to path, from a snapshot and the segments after it.
func (p Plan) replayWindow(ctx context.Context, path string) (r Result, err error) {
	c, err := Open(ctx, p.From, p.Window, p.target(), path)
	if err != nil {
		return r, p.explain(err)
	}

	var lost string
	if err = c.Finish(ctx, p.target(), p.Source.Windows()); err == nil {
		lost = fsm.NameValues(c.lostInRestore(p.Margin == 0))
	}
	if err := errors.Join(err, c.Close()); err != nil {
		return r, err
	}

	r = Result{Plan: p, Base: c.Base, Skipped: c.Skipped, At: c.At, End: c.At, LostValues: lost}
	if last := p.Windows[len(p.Windows)-1]; last.Last.Index == 0 {
		r.Unknown = "the cluster did not use continuous backup"
	} else if last.Broken() {
		r.Unknown = "a segment is missing before " + last.Beyond.String()
	}

	switch {
	case p.Time.IsZero():
	case p.ExactAccess:
		r.Unknown = "--restore-exact-access ignores them"
	default:
		err = r.keepRevocations(ctx, path)
	}
	return r, err
}

// explain adds the last restorable point to the error of a window without a usable snapshot.
func (p Plan) explain(err error) error {
	if !isPermanent(err) {
		return err
	}
	if errors.Is(err, backup.ErrNoKey) {
		return fmt.Errorf("%w; with the right key, the last restorable point is %s", err, p.Window.Last)
	}
	for i, w := range p.Windows {
		if i > 0 && w.First == p.Window.First {
			return &segment.BrokenError{Last: p.Windows[i-1].Last, Err: err}
		}
	}
	return fmt.Errorf("%w; there is no earlier restorable point", err)
}

// Origin returns the claim and the record of this restore. first is the revision of the imported state.
func (r Result) Origin(first int64, now time.Time) (branch.Claim, branch.Record) {
	record := r.Choice.Record(r.Source, r.At, first, now)
	return branch.Claim{Predecessor: record.Parent, Revision: first, To: r.To, At: record.At}, record
}

// Describe returns sentences for the operator, with times in a zone: what can be restored, what is
// restored, and what is lost.
func (r Result) Describe(zone *time.Location) (facts, warnings []string) {
	fact := func(format string, args ...any) { facts = append(facts, fmt.Sprintf(format, args...)) }
	if r.file != nil {
		facts = r.describeFile()
	} else {
		facts = r.describeWindow(zone)
	}

	if r.Copy {
		fact("The new cluster is a copy, so a later restore of the original does not use its backups")
	}
	if r.LostValues != "" {
		fact("Lost: values of which neither the cluster nor its backups had an intact copy: %s", r.LostValues)
	}
	if r.Bump > 0 {
		fact("The revision is raised by %d, and all earlier revisions are compacted", r.Bump)
	}
	for _, change := range r.Revoked {
		fact("Changed after the target: %s", change)
	}
	for _, change := range r.RevokedLater {
		fact("Changed after the backup: %s", change)
	}
	switch {
	case r.KeptCAs:
		fact("The CAs are kept, so client certificates stay valid unless they were revoked by %s", r.KnownUntil(zone))
	case r.Trust != nil:
		fact("The CAs are replaced, so all clients need new certificates, and any login rules are removed")
	}

	for _, err := range r.Skipped {
		warnings = append(warnings, "skipped a snapshot: "+err.Error())
	}
	if r.KeyFile != "" && r.file == nil && !r.Base.Encrypted {
		warnings = append(warnings, "the snapshot is not encrypted, although a key was given; if backups should be encrypted, check --backup-encrypt-to on every member")
	}
	if r.Copy && r.KeptCAs {
		warnings = append(warnings, "the copy has the CAs of the original, so the certificates that it issues are valid there too")
	}
	switch {
	case r.ExactAccess:
		warnings = append(warnings, fmt.Sprintf("--restore-exact-access undoes all revocations and changes to users after %s; repeat those that you need after the start", r.KnownUntil(zone)))
	case r.Unknown != "" && !r.OldAccess.Exists():
		warnings = append(warnings, fmt.Sprintf("revocations and changes to users after %s are unknown, because %s; unless another host has later data, repeat them after the start", r.KnownUntil(zone), r.Unknown))
	}
	for _, lost := range r.Choice.Abandoned {
		warnings = append(warnings, r.describeAbandoned(lost))
	}
	return facts, append(warnings, r.warnings...)
}

// describeAbandoned returns the warning for one of Choice.Abandoned.
func (r Result) describeAbandoned(incarnation string) string {
	const advice = "if it evicted a host or replaced the cluster secret, restore with new CAs and a new secret"
	if r.WantsAccess() {
		return "the writes of another incarnation are lost: " + incarnation +
			". Only if no host has its data, its revocations and evictions are lost too; then, " + advice
	}
	return "the writes, revocations and evictions of another incarnation are lost; " + advice + ": " + incarnation
}

// KnownUntil names the moment up to which the state has all revocations. For a file it gives no time,
// because the date of a copy can be much later than its content.
func (r Result) KnownUntil(zone *time.Location) string {
	if r.OldAccess.Exists() {
		return fmt.Sprintf("the end of the old data (revision %d)", r.OldAccess.Revision)
	}
	if r.file != nil {
		return fmt.Sprintf("the time of the snapshot (revision %d)", r.End.Revision)
	}
	return formatPoint(r.End, zone)
}

// describeWindow returns the facts about the source of a restore from a window.
func (r Result) describeWindow(zone *time.Location) (facts []string) {
	point := func(p segment.Point) string { return formatPoint(p, zone) }
	fact := func(format string, args ...any) { facts = append(facts, fmt.Sprintf(format, args...)) }
	fact("Source: incarnation %s of cluster %x", r.Choice.Selector, r.Choice.Head.Snapshots[0].Cluster)
	if r.Source != r.Choice.Head {
		fact("The target is from before that incarnation began, in incarnation %s", r.Source.ID)
	}

	end := r.Window.Last
	if r.Unknown != "" && !r.ExactAccess && r.End.Revision < end.Revision { // the listing does not show damage
		end = r.End
	}
	fact("Restorable window: %s to %s", point(r.Window.First), point(end))
	fact("Target: %s, starting from %s", point(r.At), r.Base)

	last := r.Windows[len(r.Windows)-1]
	if r.Source != r.Choice.Head {
		fact("Lost: all writes after the target, up to %s, and any later ones", point(last.Last))
	} else if max(last.Last.Revision, last.Beyond.Revision) > r.At.Revision {
		newest := last.Last
		if last.Broken() {
			newest = last.Beyond
		}
		fact("Lost: %d revisions after the target, up to %s, and any later writes", newest.Revision-r.At.Revision, point(newest))
	} else {
		fact("Lost: any writes after %s", point(last.Last))
	}
	return facts
}

func formatPoint(p segment.Point, zone *time.Location) string {
	return fmt.Sprintf("%s (revision %d)", timeline.Format(p.Time.In(zone)), p.Revision)
}
