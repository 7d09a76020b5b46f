// Package repair replaces damaged values of a running member with copies from other members, and
// schedules the scrub that finds damage before a request does.
//
// A value is in one of these states on each member:
//
//	Intact --fails its checksum--> Damaged --no reachable member has it--> Missing
//	   ^                              |                                       |  |
//	   +------a member has a copy-----+---------------------------------------+  | all members
//	                                                                             v have Missing
//	                                                                           Lost
//
// Damaged is known only in memory, and makes the member unready. Missing is on the member's disk,
// so it is a fact that others can rely on. Lost is the result of a log entry, and the same on all
// members. A member that does not respond may have a copy, so nothing is lost until it does.
// Before its state replaces a peer's, a member asks that peer for the values that it lacks.
//
// Files: peers.go is the call between members, which needs no Raft; decide.go chooses the next step
// for a value; repairer.go is the loop around it; scrub.go paces the scrub.
//
// The package must not know how records are stored. Damage to anything but a value halts the
// member. The subpackages handle that: rebuild replaces the whole database, and as a last resort
// merge combines the damaged files of all members.
//
// Goroutines: the caller runs Repairer.Run and Scrubber.Run. Ask starts one for each peer, which
// ends with its call.
package repair
