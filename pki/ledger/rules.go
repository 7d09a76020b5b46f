package ledger

import "github.com/conclave-kv/conclave/internal/base/feature"

// The feature levels at which the effect of a command changed. Released values never change.
const (
	originLevel   = 5
	hostKeyLevel  = 7
	userURILevel  = 7
	trimmingLevel = 8
)

// rules say how commands were applied at an earlier feature level. Old logs and continuous backups must replay as
// they were first applied, so no rule can ever be removed. The zero value is the current behavior.
type rules struct {
	// revokeMembersByRecord: revoking a member leaves those of its certificates valid that are not in the inventory.
	revokeMembersByRecord bool
	// oneGenerationPerUser: revoking or deleting a user again starts no revocation generation.
	oneGenerationPerUser bool
	// replaceOldestUser: a full list of inventory-only users drops its oldest even if an entry only changes.
	replaceOldestUser bool
	// dropExpiredRevocations: the revocations of expired certificates are dropped, however few there are.
	dropExpiredRevocations bool
	// ignoreHostKeys: an evicted host key is not rejected, and a replaced one is not recorded.
	ignoreHostKeys bool
	// literalUserNames: a user whose name is the URI of a certificate is not matched with its common name.
	literalUserNames bool
	// neverTrim: a large inventory does not drop expired certificates early.
	neverTrim bool
	// countRetired: certificates of retired CAs count toward the quotas of their caller.
	countRetired bool
}

func rulesAt(level uint32) rules {
	return rules{
		revokeMembersByRecord:  level < originLevel,
		oneGenerationPerUser:   level < originLevel,
		replaceOldestUser:      level < originLevel,
		dropExpiredRevocations: level < originLevel,
		ignoreHostKeys:         level < hostKeyLevel,
		literalUserNames:       level < userURILevel,
		neverTrim:              level < trimmingLevel,
		countRetired:           level < feature.RetiredQuotas,
	}
}

// restoreRules apply to the changes that a restore makes outside the log. Each initial member makes them on its own,
// so they must have the same result in every version.
var restoreRules = rulesAt(0)

// SetLevel sets the cluster's feature level for the commands that follow.
func (l *Ledger) SetLevel(level uint32) { l.rules = rulesAt(level) }
