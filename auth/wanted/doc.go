// Package wanted reads a spec, a file that lists the users, roles and permissions that a cluster should have,
// and plans the steps from the current state to that one.
//
// --first-state uses it for a new cluster, and `conclave apply` for a running one. Parse
// and Plan are pure functions. The package must not know a cluster or a disk, and
// owns no goroutine. Each Step is an ordinary request, so that the log needs no second way
// to change users.
package wanted
