package feature

const (
	// FirstLevel is a cluster's level until a log entry raises it.
	FirstLevel = 1
	// OldestServed is the level of the previous release. Below it, a member only applies entries, until one raises the level.
	OldestServed = 9
	// NewestLevel is the highest level that this program supports.
	NewestLevel = 10
)

// Level 10.
const (
	// AdminRights: roles can have the rights operate and audit.
	AdminRights = 10
	// RootSetUp: with the built-in CA, a user root without a password can be added again or get one, and does not
	// keep its cluster from following another.
	RootSetUp = 10
	// RetiredQuotas: certificates of retired CAs count toward no quota.
	RetiredQuotas = 10
	// TokenCreators: a join token records whether its creator needed the role root.
	TokenCreators = 10
	// Rejoin: the member table tells the removals by autopilot from those by an operator.
	Rejoin = 10
)
