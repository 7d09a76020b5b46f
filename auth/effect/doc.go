// Package effect computes what a change of users, roles, rights, login rules or certificates does.
//
// State.After tries changes on a copy of a State. Compare derives the Effect from the two states, and
// Effect.Findings puts it into words. Preview is the three together. Members serve it to the commands and to the
// console, and a command calls it directly if the server is etcd, or does not know a change.
//
// For an access review, State.WhoCan lists the users who have some access, and State.Export writes a State as a users file.
//
// All functions are pure: the package has no clock, network or goroutine, and does not know where a State comes from.
package effect
