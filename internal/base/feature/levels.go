package feature

const (
	// FirstLevel is a cluster's level until a log entry raises it.
	FirstLevel = 1
	// OldestServed is the level of the previous release. Below it, a member only applies entries, until one raises the level.
	OldestServed = 9
	// NewestLevel is the highest level that this program supports.
	NewestLevel = 9
)

// Version 0.1.0.
const (
	// AuditAnchors: the log stores hashes of the members' audit records.
	AuditAnchors = 2
)

// Version 0.2.0.
const (
	// Discovery: the cluster can keep a registry of discovery tokens.
	Discovery = 3

	// Following: a cluster can copy another one.
	Following = 4
	// Trust: the ledger has the certificate inventory, revocations, host keys and rotations. Deleting a user
	// detaches the user's certificates from the name.
	Trust = 4
	// Rights: roles can have privileges other than permissions on keys.
	Rights = 4
	// Limits: the requests of users, roles and key prefixes can be limited.
	Limits = 4
	// CompressedValues: a state file may have compressed values.
	CompressedValues = 4
)

// Version 0.3.0.
const (
	// Incarnations: the cluster has an incarnation ID.
	Incarnations = 5
	// CertificateOrigins: the ledger stores where certificates were issued, and starts a new revocation
	// generation at every revocation or deletion of a user.
	CertificateOrigins = 5

	// Checksums: a state file may have checksums, and members compare and repair their files.
	Checksums = 6
	// RevisionTimes: the times of revisions are recorded.
	RevisionTimes = 6
	// BackupSegments: continuous backup writes segments of the log.
	BackupSegments = 6
	// ClusterSize: the cluster stores the number of voters that autopilot keeps.
	ClusterSize = 6
)

// Version 0.4.0.
const (
	// Logins: the ledger has login rules.
	Logins = 7
	// HostKeyEviction: origins and evictions name host keys, and an evicted key is rejected.
	HostKeyEviction = 7
	// RejectedCopies: the cluster records the copies of a member's data directory that it has rejected.
	RejectedCopies = 7
	// BackupBranches: the cluster records the origin of its branch of backups.
	BackupBranches = 7
	// IncompleteBackups: a backup may lack values that are lost.
	IncompleteBackups = 7
	// FollowedDeletions: the deletion of a user in the followed cluster reaches the ledger.
	FollowedDeletions = 7
	// AuthStamps: a request's origin in the log has the form of auth.View.Stamp.
	AuthStamps = 7
	// SilentForwards: the leader sends no response to a forwarded batch that it has accepted.
	SilentForwards = 7
	// RareLeaseEntries: the leader replicates the lease clock less often.
	RareLeaseEntries = 7
)

// Version 0.5.0.
const (
	// Adoption: a running cluster can adopt the built-in CA, and the ledger records the old access of its members.
	Adoption = 8
	// InventoryTrimming: a large certificate inventory drops expired certificates early.
	InventoryTrimming = 8
	// SizeOrigins: the cluster records what has set its target size.
	SizeOrigins = 8
	// LevelInJoins: a host that asks to join reports the level that it supports.
	LevelInJoins = 8
)

// Version 0.6.0.
const (
	// WatchResume: watches can outlast automatic compactions. An earlier version would prune deletions without
	// adding them to the file's summary; see kv/resume.go.
	WatchResume = 9
	// Handshakes: the ledger records the handshakes of client certificates.
	Handshakes = 9
	// Replacements: the record of a certificate names the one that it replaces.
	Replacements = 9
)
