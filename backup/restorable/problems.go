package restorable

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Kind classifies a problem. Its values are metric labels.
type Kind string

// The kinds of problems.
const (
	Failing     Kind = "failing"     // the last attempt to use the store failed
	Late        Kind = "late"        // the newest snapshot is older than --backup-every
	Lagging     Kind = "lagging"     // changes take longer than --backup-max-loss to become restorable
	Missing     Kind = "missing"     // the newest snapshot has disappeared from the store
	Conflict    Kind = "conflict"    // a restore would not choose this cluster's backups
	Incomplete  Kind = "incomplete"  // the newest snapshot lacks lost values
	Damaged     Kind = "damaged"     // a segment is damaged, or a test restore failed
	Retention   Kind = "retention"   // old backups cannot be deleted
	Unconfirmed Kind = "unconfirmed" // no fault is known, but the point may be gone
	settings    Kind = "settings"    // the members' flags differ
)

// Kinds lists the kinds of problems that one member can find alone.
var Kinds = []Kind{Failing, Late, Lagging, Missing, Conflict, Incomplete, Damaged, Retention, Unconfirmed}

// problem is a condition with its label for the metrics.
type problem struct {
	kind      Kind
	condition health.Condition
}

// Messages returns the problems of one kind.
func (a Assessment) Messages(kind Kind) (messages []string) {
	for _, p := range a.problems {
		if p.kind == kind {
			messages = append(messages, p.condition.Error())
		}
	}
	return messages
}

// Conditions returns the problems of all kinds.
func (a Assessment) Conditions() (all []health.Condition) {
	for _, p := range a.problems {
		all = append(all, p.condition)
	}
	return all
}

func (a *Assessment) add(kind Kind, c health.Condition) {
	a.problems = append(a.problems, problem{kind, c})
}

func (a *Assessment) addDifference(format string, args ...any) {
	a.add(settings, health.BackupSettings.Text(fmt.Sprintf(format, args...)))
}

func name(r *conclavepb.RaftReport) string { return cmp.Or(r.Name, r.MemberId) }

func minutes(s float64) time.Duration { return seconds(s).Round(time.Minute) }

// addFaults adds what a member itself reports as wrong.
func (a *Assessment) addFaults(r *conclavepb.RaftReport) {
	b := r.Backup
	c := r.Backup.Continuous
	switch {
	case b.Failure != "" && b.AgeSeconds < 0:
		a.add(Failing, health.BackupFailing.New(health.Args{
			"member": name(r),
			"newest": "it knows of no verified backup",
			"error":  b.Failure,
		}))
	case b.Failure != "":
		newest := fmt.Sprintf("the newest one (%s) is %v old", b.Newest, minutes(b.AgeSeconds))
		a.add(Failing, health.BackupFailing.New(health.Args{"member": name(r), "newest": newest, "error": b.Failure}))
	}
	if b.RetentionFailure != "" {
		a.add(Retention, health.BackupRetention.New(health.Args{"member": name(r), "error": b.RetentionFailure}))
	}
	if b.Conflict != "" {
		a.add(Conflict, health.BackupConflict.Text(name(r)+": "+b.Conflict))
	}

	switch lag, limit := seconds(c.GetLagSeconds()).Round(time.Second), seconds(c.GetMaxLossSeconds()); {
	case c.GetFailure() != "":
		a.add(Failing, health.BackupShippingFails.New(health.Args{"member": name(r), "lag": lag, "error": c.Failure}))
	case lag > limit+handoverGrace:
		a.add(Lagging, health.BackupLagging.New(health.Args{"member": name(r), "lag": lag, "limit": limit}))
	}
	if c.GetDamage() != "" {
		a.add(Damaged, health.BackupDamaged.New(health.Args{"member": name(r), "damage": c.Damage}))
	}
	if c.GetUpkeepFailure() != "" { // expected while the bucket locks its objects
		a.note(name(r) + " cannot merge, delete or check segments: " + c.UpkeepFailure)
	}
	if b.TestRestoreNotRun != "" && TakesBackups(r) {
		a.note("test restore not run on " + name(r) + ": " + b.TestRestoreNotRun)
	}

	a.note(b.Others)
	a.note(b.RetentionWarning)
}

// addStoreFaults adds what is wrong with the content of a member's store. p may be nil.
func (a *Assessment) addStoreFaults(r *conclavepb.RaftReport, p *Point) {
	b := r.Backup
	s := b.GetStored()
	age := s.GetAgeSeconds()
	if p == nil {
		age = r.UnsavedSeconds
	}

	switch {
	case p == nil && s != nil && s.ConfirmedSeconds != nil:
		a.add(Missing, health.BackupMissing.New(health.Args{"member": name(r)}))
	case b.Failure == "" && age > b.EverySeconds:
		a.add(Late, health.BackupLate.New(health.Args{
			"member":   name(r),
			"backup":   b.Newest,
			"age":      minutes(age),
			"interval": seconds(b.EverySeconds),
		}))
	}

	if s.GetIncomplete() {
		a.add(Incomplete, health.BackupIncomplete.New(health.Args{"member": name(r), "backup": s.Name}))
	}
	if p != nil && p.Confirmation == Overdue {
		a.add(Unconfirmed, health.BackupUnconfirmed.New(health.Args{"member": name(r), "minutes": confirmationTTL.Minutes()}))
	}
}

// compareSettings finds the members that would not continue a shared store's backups as leader.
func (a *Assessment) compareSettings(all, sharing []*conclavepb.RaftReport) {
	first := sharing[0]
	keys := first.Backup.EncryptedTo
	continuous := slices.IndexFunc(all, func(r *conclavepb.RaftReport) bool { return r.Backup.GetContinuous() != nil })

	for _, r := range all {
		switch b := r.Backup; {
		case b == nil && !r.Ready: // a starting member reports before it has set up its backups
		case b == nil:
			a.addDifference("%s has no --backup-to, so no backups are taken while it is the leader: start it with the same --backup-to as %s", name(r), name(first))
		case b.Own:
		case first.Backup.Destination != "" && b.Destination != "" && b.Destination != first.Backup.Destination:
			a.addDifference("%s backs up to %s, but %s to %s, so a change of the leader leaves gaps in both: set the same --backup-to on all members",
				name(first), first.Backup.Destination, name(r), b.Destination)
		case first.Backup.Keep != "" && b.Keep != "" && retentionOf(b) != retentionOf(first.Backup):
			a.addDifference("%s and %s have different values of --backup-keep (%s; %s), so a change of the leader can delete backups: set the same value on all members",
				name(first), name(r), first.Backup.Keep, b.Keep)
		case keys != "" && b.EncryptedTo != "" && b.EncryptedTo != keys:
			a.addDifference("%s and %s have different keys in --backup-encrypt-to (%s; %s), so the key that decrypts a backup depends on the leader: set the same keys on all members",
				name(first), name(r), keys, b.EncryptedTo)
		case continuous >= 0 && b.Continuous == nil:
			a.addDifference("%s has no --backup-continuous, so no changes are shipped while it is the leader: start it with the same backup flags as %s", name(r), name(all[continuous]))
		}
	}
}

// retentionOf returns a member's retention, which has several spellings.
func retentionOf(b *conclavepb.BackupReport) backup.Keep {
	keep, _ := backup.ParseKeep(b.Keep) // the member has started with it
	return keep
}
