// Package copies distinguishes a copy of a member's data directory from its original.
//
// Each process generates a random start ID, and its data directory keeps the latest ones. The list is one
// comma-separated string, oldest first. A copy and its original share a prefix of it and differ
// afterwards. It is empty for versions up to 0.3.0.
//
// The package must not know how the list is stored or sent, and owns no goroutine.
package copies
