package health

// The conditions of the backups.
var (
	SnapshotOverdue = declare(Kind{
		Code:     "snapshot-overdue",
		Severity: Failure,
		Message:  "no snapshot has been saved for {hours} hours",
		Remedies: remedies{
			do("start the members with --backup-to"),
			do("or save a snapshot nightly").Run("snapshot", "save", "FILE"),
		},
	})
	BackupFailing = declare(Kind{
		Code:     "backup-failing",
		Severity: Degraded,
		Message:  "backups on {member} are failing, and {newest}: {error}",
		Remedies: remedies{checkDestination},
	})
	BackupShippingFails = declare(Kind{
		Code:     "backup-shipping-fails",
		Severity: Degraded,
		Message:  "continuous backup on {member} is failing, and is {lag} behind: {error}",
		Remedies: remedies{checkDestination},
	})
	BackupRetention = declare(Kind{
		Code:     "backup-retention",
		Severity: Degraded,
		Message:  "{member} cannot delete old backups: {error}",
		Remedies: remedies{do("if something else deletes them, set --backup-keep all")},
	})
	BackupConflict = declare(Kind{
		Code:     "backup-conflict",
		Severity: Degraded,
		Message:  "a restore would not choose this cluster's backups",
		Remedies: remedies{asReported},
	})
	BackupLagging = declare(Kind{
		Code:     "backup-lagging",
		Severity: Degraded,
		Message: "continuous backup on {member} is {lag} behind, with --backup-max-loss {limit}: the destination is slow, " +
			"or a snapshot is still being stored",
		Remedies: remedies{do(`search the member's log for "backup"`)},
	})
	BackupDamaged = declare(Kind{
		Code:     "backup-damaged",
		Severity: Degraded,
		Message:  "{member} found damage in the backups: {damage}",
		Remedies: remedies{do("check the destination's storage")},
	})
	BackupMissing = declare(Kind{
		Code:     "backup-missing",
		Severity: Degraded,
		Message:  "the newest backup has disappeared from the destination of {member}, which is taking a new one",
		Remedies: remedies{do("find out what deleted it, such as a lifecycle rule or a cleanup job")},
	})
	BackupLate = declare(Kind{
		Code:     "backup-late",
		Severity: Degraded,
		Message:  "the newest backup known to {member} ({backup}) is {age} old, with --backup-every {interval}",
		Remedies: remedies{do(`search the leader's log for "backup"`)},
	})
	BackupIncomplete = declare(Kind{
		Code:     "backup-incomplete",
		Severity: Degraded,
		Message:  "the newest backup of {member} ({backup}) is incomplete, because the cluster has lost values",
		Remedies: remedies{do(`follow "Lost values" in docs/damage.md`)},
	})
	BackupUnconfirmed = declare(Kind{
		Code:     "backup-unconfirmed",
		Severity: Unknown,
		Message:  "{member} has not confirmed in the last {minutes} minutes that the backups are still at their destination",
		Remedies: remedies{
			do("check them").RunOnHost("conclave", "snapshot", "list", "DESTINATION"),
			do(`search the log for "backup"`),
		},
	})
	BackupSettings = declare(Kind{
		Code:     "backup-settings",
		Severity: Degraded,
		Message:  "the members have different backup flags, so the backups depend on which one leads",
		Remedies: remedies{do("set the same backup flags on all members")},
	})
)
