// Package rebuild is the repair stage of a member whose state file or log is too damaged to run. The daemon
// restarts into it in the same process. The mesh runs during the stage, and raft does not. The stage asks the
// other members what they have, decides on a repair, and carries it out. The daemon then starts normally.
//
// It tries, in this order: the one value that an entry needs; the state of a healthy member; the member's own
// log, if that has all entries; and a merge of several damaged files. A new state must be verified, fit the
// log, and continue the entries that this member has committed. The log and the votes stay. While another
// member might still help, the stage waits. Otherwise it returns an error with advice, and has changed nothing.
//
// If no member has the value that entry N needs, no later entry can declare it lost, because no member gets
// past N. The value counts as lost from N on only if every member has durably given it up, none has a complete
// log, and none has ever applied N. A member can be sure of that only if N was not in its log when its
// process started. Otherwise a client may have seen a result, so the members wait for an operator.
//
// decide is a pure function from observations to the next action, and Stage.Run is the loop around it.
//
// The package must not know ports, certificates or the client API. Run owns one goroutine for each
// member while it asks them.
package rebuild
