package fsm

import "github.com/conclave-kv/conclave/internal/base/feature"

// rules lists the ways in which entries had another effect at an earlier feature level. Old logs and continuous
// backups are replayed at their own levels, and must give the same state as when they were written. So a rule is
// never removed or changed. The zero value is today's behavior.
type rules struct {
	// deletionKeepsCertificates: a deleted user's certificates stay valid.
	deletionKeepsCertificates bool
	// noIncarnations: neither this cluster nor the one that it follows has an incarnation ID on record.
	noIncarnations bool
	// noTimes: revisions have no times.
	noTimes bool
	// followedDeletionKeepsCertificates: so do those of a user who was deleted in the followed cluster.
	followedDeletionKeepsCertificates bool
	// noHostKeys: origins and evictions in the ledger name no host keys.
	noHostKeys bool
	// noSizeOrigin: the target size does not record what has set it.
	noSizeOrigin bool
	// noWatchResume: pruned deletions are not added to the file's summary; see kv/resume.go.
	noWatchResume bool
	// noRootSetUp: a user root without a password is like any other user. It keeps its cluster from following
	// another one, and loses its certificates if that one has no root. The source's auth revision is not recorded.
	noRootSetUp bool
	// onlyRootDisarms: the right operate, which a role can have from a followed cluster, disarms no alarm.
	onlyRootDisarms bool
}

// rulesAt returns the rules of a feature level.
func rulesAt(level uint32) rules {
	return rules{
		deletionKeepsCertificates:         level < 4,
		noIncarnations:                    level < 5,
		noTimes:                           level < 6,
		followedDeletionKeepsCertificates: level < 7,
		noHostKeys:                        level < 7,
		noSizeOrigin:                      level < 8,
		noWatchResume:                     level < 9,
		noRootSetUp:                       level < feature.RootSetUp,
		onlyRootDisarms:                   level < feature.AdminRights,
	}
}

// rules returns the rules for the next request.
func (m *Machine) rules() rules { return rulesAt(m.level) }

// importLevel returns the level to store in an imported state, or 0 for none. It is the first one that allowed its checksums or its
// compressed values, and at most 5, so that the entry which raises it gives the cluster an incarnation ID. before is
// the level of the snapshot. The result is a part of Imported.Origin, on which all founders must agree, whichever
// version has restored them.
func importLevel(checksummed, compressed bool, before uint32) uint32 {
	switch {
	case checksummed, compressed && before >= 5:
		return 5
	case compressed:
		return 4
	}
	return 0
}
