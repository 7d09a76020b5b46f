package extension

import "time"

// TimedMachine is a raftstore.Machine that is told when the leader appended each command, in nanoseconds since
// 1970, or 0 if the entry has no time. The time is part of the entry, so it is the same on all members. CommandAt
// is called in place of Command.
type TimedMachine interface {
	CommandAt(index, term uint64, appended int64, data []byte)
}

// HaltingMachine is a raftstore.Machine that halts if it cannot apply a committed entry.
type HaltingMachine interface {
	// Halted returns why it has halted, or nil.
	Halted() error
}

// RevokingMachine is a raftstore.Machine with commands that revoke the credentials of clients.
type RevokingMachine interface {
	// MayRevoke reports whether a command may do so. Raft calls it for each entry that it appends.
	MayRevoke(command []byte) bool
}

// CommittingMachine is a raftstore.Machine that can write its queued changes to the state file. So replaying a
// long log does not keep all changes in memory.
type CommittingMachine interface {
	CommitDue() error
}

// RoundTripHost is a proposal.Host that knows how distant the other members are.
type RoundTripHost interface {
	// RoundTrip returns the ping time. Zero means unknown.
	RoundTrip() time.Duration
}

// UnconfirmedSnapshot is a member.Snapshot that may have been taken without a leader.
type UnconfirmedSnapshot interface {
	// Unconfirmed reports whether it may lack acknowledged writes.
	Unconfirmed() bool
}

// LoginCluster is a pki.Cluster that knows its users. Any other Cluster rejects the certificates from logins.
type LoginCluster[LoginRule any] interface {
	// CheckLoginRule returns an error if a rule does not apply at present, such as while authentication is disabled.
	CheckLoginRule(*LoginRule) error
}
