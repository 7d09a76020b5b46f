// Package ledger is the replicated state of the PKI: the CAs with their sealed private
// keys, the certificates of members, the inventory of issued certificates, revocations,
// join tokens and login rules.
//
// It works as the other replicated stores do. Open loads it from its buckets. Apply executes one
// committed command, on a copy of what the command changes. Freeze ends the batch, and returns an
// immutable View for readers and the Changes for the state file.
//
// Every member must reach the same state from the same commands. So the package must not know
// cryptography, clocks, randomness or the network: certificates and keys are bytes here, and
// commands contain the time.
//
// It owns no goroutine. A Ledger has one caller at a time, a View any number.
package ledger
