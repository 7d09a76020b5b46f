package health

import "time"

// StalledSync is the sync time from which a slow disk counts as stalled. A write waits for two or three syncs,
// and clients commonly time out after five seconds.
const StalledSync = 2 * time.Second

var freeInodes = do("enlarge that disk, or delete other programs' unused files on it (du --inodes -x shows where they are)")

// The conditions of the members' disks, databases and memory.
var (
	DiskLow = declare(Kind{
		Code:     "disk-low",
		Severity: Degraded,
		Message:  "the disk of {member} has {free} free, but it needs {required} to count toward the quorum for writes",
		Remedies: remedies{do("free space on it")},
	})
	DiskFull = declare(Kind{
		Code:     "disk-full",
		Severity: Degraded,
		Message:  "the disk of {member} is full, or its free space cannot be read",
		Remedies: remedies{do("check it with df on that host")},
	})
	InodesLow = declare(Kind{
		Code:     "inodes-low",
		Severity: Warning,
		Message:  "the disk of {flag} has only {free} of {total} inodes free",
		Remedies: remedies{freeInodes},
	})
	InodesExhausted = declare(Kind{
		Code:     "inodes-exhausted",
		Severity: Degraded,
		Message:  "the disk of {flag} has {free} of {total} inodes free; without one, the member exits at the next election and cannot start",
		Remedies: remedies{freeInodes},
	})
	DiskSlow = declare(Kind{
		Code:     "disk-slow",
		Severity: Warning,
		Message:  "the disk is slow: recent syncs took {seconds} s each",
		Remedies: remedies{do("check the disk's I/O limits and what else uses it")},
	})
	DiskStalled = declare(Kind{
		Code:     "disk-stalled",
		Severity: Degraded,
		Message:  "a disk write on {member} has been stalled for {seconds} s",
		Remedies: remedies{do("check the kernel log on that host, and replace the disk if the problem persists")},
	})
	QuorumStalled = declare(Kind{
		Code:     "quorum-stalled",
		Severity: Unavailable,
		Message:  "writes wait for the stalled disks of {members}",
		Remedies: remedies{do("check the storage of these hosts, and leave the members running: they continue when it responds")},
	})
	DiskFailing = declare(Kind{
		Code:     "disk-failing",
		Severity: Degraded,
		Message: "the disk of {member} is failing: its data was repaired {number} times in 24 hours, so automatic repair " +
			"has stopped",
		Remedies: remedies{do("replace the disk (docs/damage.md)")},
	})
	NoSpaceForCopy = declare(Kind{
		Code:     "no-space-for-copy",
		Severity: Degraded,
		Message:  "the disk of {member} has no space for the copy of the database that defragmentation and snapshot transfer need",
		Remedies: remedies{do("free space on it, or enlarge it")},
	})
	DatabaseNearDisk = declare(Kind{
		Code:     "database-near-disk",
		Severity: Degraded,
		Message: "the database of {member} uses {used}, and its disk fits at most {limit}, because defragmentation and " +
			"snapshot transfer need space for a copy",
		Remedies: remedies{do("enlarge the disk, or delete unused keys and compact"), needsRoot},
	})
	DatabaseNearQuota = declare(Kind{
		Code:     "database-near-quota",
		Severity: Degraded,
		Message:  "{member} uses {used} of its {quota} quota, and all members reject writes when it is exceeded",
		Remedies: remedies{
			do("restart the members one at a time with a higher --quota-backend-bytes (at most {limit} on that disk), or " +
				"delete unused keys and compact"),
			needsRoot,
		},
	})
	CompactedEarly = declare(Kind{
		Code:     "compacted-early",
		Severity: Warning,
		Message:  "history nearly filled the quota and was compacted early; without backups, revert reaches back to {earliest}",
		Remedies: remedies{
			do("find the client that writes the most").Run("top"),
			do("or restart the members one at a time with a higher --quota-backend-bytes (docs/space.md)"),
		},
	})
	AlarmBlocksWrites = declare(Kind{
		Code:     "alarm-blocks-writes",
		Severity: Unavailable,
		Reason:   "alarm",
		Message:  "the cluster rejects writes while the alarm {alarm} is active",
		Remedies: remedies{do("see docs/space.md for NOSPACE, and docs/damage.md for CORRUPT")},
	})
	AlarmActive = declare(Kind{
		Code:     "alarm-active",
		Severity: Degraded,
		Reason:   "alarm",
		Message:  "the alarm {alarm} is active",
		Remedies: remedies{do("see docs/damage.md")},
	})
	NoSpaceOnDisk = declare(Kind{
		Code:     "nospace-disk",
		Severity: Degraded,
		Message:  "alarm NOSPACE of member {id}",
		Remedies: remedies{
			do("free space on the disk of {member}"),
			do("or start or reconnect {members}: writes resume when the reachable voters with space are a quorum"),
			disarmLater,
			needsRoot,
		},
	})
	NoSpaceInQuota = declare(Kind{
		Code:     "nospace-quota",
		Severity: Degraded,
		Message:  "alarm NOSPACE of member {id}",
		Remedies: remedies{
			do("if the disk of member {unmeasured} is full, free space on it instead of discarding history"),
			do("see what uses the space").Run("tree"),
			do("raise --quota-backend-bytes, or discard history").Run("compaction", "REVISION"),
			disarmLater,
			needsRoot,
		},
	})
	CorruptUnnamed = declare(Kind{
		Code:     "corrupt-unnamed",
		Severity: Degraded,
		Message:  "alarm {alarm}: it names no member (docs/damage.md)",
		Remedies: remedies{
			do("if the members' logs report a hash mismatch, compare each member's data with a backup and remove the " +
				"member that differs"),
			do("then clear the alarm").Run("alarm", "disarm"),
			needsRoot,
		},
	})
	CorruptRemoved = declare(Kind{
		Code:     "corrupt-removed",
		Severity: Degraded,
		Message:  "alarm {alarm}: that member is not in the cluster (docs/damage.md)",
		Remedies: remedies{do("if the alarm persists").Run("alarm", "disarm"), needsRoot},
	})
	CorruptWithAutopilot = declare(Kind{
		Code:     "corrupt-with-autopilot",
		Severity: Degraded,
		Message:  "alarm {alarm} (docs/damage.md)",
		Remedies: remedies{
			do("if the other members are healthy and have a quorum, stop that member and reset it, on its host").
				RunOnHost("conclave", "reset"),
			do("then start it with --autopilot and --initial-cluster-state existing; it needs the current cluster secret, " +
				"a peer certificate or a new join token"),
		},
	})
	CorruptMember = declare(Kind{
		Code:     "corrupt-member",
		Severity: Degraded,
		Message:  "alarm {alarm} (docs/damage.md)",
		Remedies: remedies{
			do("if the other members are healthy and have a quorum, stop that member and readmit it").
				Run("member", "readmit", "{id}"),
			do("then reset it, on its host").RunOnHost("conclave", "reset"),
			do("then start it with the flags that readmit prints"),
			needsRoot,
		},
	})
	ValuesDamaged = declare(Kind{
		Code:     "values-damaged",
		Severity: Degraded,
		Message:  "{member} has {values} and is waiting for a copy",
		Remedies: remedies{do("start all members, because one that is down may have the last copy")},
	})
	ValuesUnrepaired = declare(Kind{
		Code:     "values-unrepaired",
		Severity: Degraded,
		Message:  "{member} has {values}, and {obstacle}",
		Remedies: remedies{do("restart it without that flag")},
	})
	ValuesLost = declare(Kind{
		Code:     "values-lost",
		Severity: Degraded,
		Message:  "no member has an intact copy of {values} ({keys})",
		Remedies: remedies{
			do("copy each key from a backup, overwrite it or delete it, then compact; snapshots fail until then (docs/damage.md)"),
			needsRoot,
		},
	})
	HistoryLost = declare(Kind{
		Code:     "history-lost",
		Severity: Degraded,
		Message:  "no member has an intact copy of {values} ({keys}): only earlier revisions are affected",
		Remedies: remedies{
			do("compact at the current revision").Run("compaction", "REVISION"),
			do("or wait for the automatic compaction; snapshots fail until then (docs/damage.md)"),
			needsRoot,
		},
	})
	ScrubFailing = declare(Kind{
		Code:     "scrub-failing",
		Severity: Degraded,
		Message:  "the scrub on {member} is failing: {error}",
		Remedies: remedies{do("check its log and the kernel log")},
	})
	ScrubOverdue = declare(Kind{
		Code:     "scrub-overdue",
		Severity: Degraded,
		Message:  "{member} has not completed a scrub for {time}",
		Remedies: remedies{do("check whether its disk is overloaded")},
	})
	TooManyKeys = declare(Kind{
		Code:     "too-many-keys",
		Severity: Degraded,
		Message:  "{member} has {keys} keys, which need up to {needed} of memory under heavy writes, and its limit is {limit}",
		Remedies: remedies{do("restart it with more memory, or delete unused keys and compact")},
	})
	// DataNearMemory leaves the cluster healthy: supervisors restart a member whose status fails, which would not help.
	DataNearMemory = declare(Kind{
		Code:     "data-near-memory",
		Severity: Failure,
		Message:  "the data of {member} takes {used} of its {limit} memory limit, which leaves little for requests",
		Remedies: remedies{do("add memory and restart one member at a time, or delete unused keys and compact")},
	})
)
