// Package outage tells the failure of a file or program that a setting names from a malformed setting, and turns
// a call that hangs into such a failure. A member with data starts despite an outage of a side job.
//
// A system call on a hanging mount cannot be interrupted. Call therefore runs it in a goroutine, which it may
// abandon. It starts no more for a resource that has maxAbandoned of them.
//
// The package must not know what the resources are for.
package outage
