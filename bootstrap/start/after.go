package start

// Ending has the facts about one start of a member, after it has stopped.
type Ending struct {
	// Failed: it stopped with an error.
	Failed bool
	// Healed: it set a rolled-back member aside.
	Healed bool
	// Restart: the evidence has changed, such as by a restore, or damaged data must be repaired.
	Restart bool
	// Connected: it had set up the connections to its peers.
	Connected bool

	// Refused: the cluster does not accept the member under its ID.
	Refused bool
	// CanRejoin is as in Settings, and Removed says that the data directory records the member's removal. They
	// matter only with Refused.
	CanRejoin, Removed bool

	// RanBefore: an earlier process has run as this member.
	RanBefore bool
	// DatabaseOpen: this start opened the database.
	DatabaseOpen bool
	// Restored: this was the first start with a restored directory.
	Restored bool
	// DiscardFailed: DiscardAndRejoin found a log or a database, or could not delete the identity.
	DiscardFailed bool

	// Joining: the host was joining a running cluster.
	Joining bool
	// Restoring: the host was restoring a backup.
	Restoring bool
	// ClusterExists: the other hosts already have a cluster.
	ClusterExists bool
	// Problem: the error is a refusal of Decide.
	Problem bool
}

// Next identifies the action of a process after a start has stopped.
type Next int

// The values of Next.
const (
	Exit             Next = iota // and change nothing
	Retry                        // start again with new evidence
	Rejoin                       // start again, only to join under another ID
	DiscardAndRejoin             // delete the identity, then as Rejoin; if that fails, call After with DiscardFailed
	DecideAgain                  // start again, and remember that the other founders refused the plan
)

// After returns what follows a start. It never discards a member that has run, was restored or has opened its database.
func After(e Ending) Next {
	mayRejoin := e.Refused && e.CanRejoin
	hasState := e.RanBefore || e.DatabaseOpen || e.Restored
	restoreFailed := e.Restoring && !e.ClusterExists

	switch {
	case e.Healed:
		return Rejoin
	case e.Restart:
		return Retry
	case !e.Failed, !e.Connected:
		return Exit
	case mayRejoin && e.Removed:
		return Retry
	case hasState:
		return Exit
	case mayRejoin && !e.DiscardFailed:
		return DiscardAndRejoin
	case e.Joining, e.Problem, restoreFailed:
		return Exit
	}

	// The other founders refused this host. They may already be a cluster that expects it under another ID.
	return DecideAgain
}
