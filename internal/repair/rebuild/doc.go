// Package rebuild is the repair stage of a member whose state file or log is too damaged to run. The
// mesh runs during the stage, and raft does not. The stage asks the other members what they have,
// decides on a repair, and carries it out. The daemon then starts normally.
//
// It tries, in this order: the one value that an entry needs; the state of a healthy member; the
// member's own log, if that has all entries; and a salvage of several damaged files. While another
// member might still help, it waits. Otherwise it returns an error with advice, and has changed
// nothing.
//
// decide is a pure function from observations to the next action, and Stage.Run is the loop around it.
//
// The package must not know ports, certificates or the client API. Run owns one goroutine for each
// member while it asks them.
package rebuild
