package feature

const (
	// FirstLevel is a cluster's level until a log entry raises it.
	FirstLevel = 1
	// OldestServed is the level of the previous release. Below it, a member only applies entries, until one raises the level.
	OldestServed = 9
	// NewestLevel is the highest level that this program supports.
	NewestLevel = 9
)
