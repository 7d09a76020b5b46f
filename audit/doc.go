// Package audit records who requested what from a member, and whether it was allowed. The records are
// tamper-evident.
//
// Each record is a line of JSON with the hash of the line before it (a chain). Every
// minute the cluster stores the newest hash (an anchor). A Verifier reads the lines and
// finds what was changed, removed or cut off. Records contain keys, but never values or
// secrets: a Record has no field for them.
//
// The package must not know what a request or a member is. Package api decides what is recorded. Package
// daemon decides where records go and how anchors are stored.
//
// Goroutines: a Log writes records in one and makes anchors in another. Both end with
// Close. Adding a record does not wait for them. A call that hangs in the output is left behind in a goroutine of its own.
package audit
