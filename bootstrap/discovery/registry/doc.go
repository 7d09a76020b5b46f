// Package registry is the data of a discovery service: tokens, each for one new cluster, and the
// members that registered under them.
//
// It works like every state store here: Open loads it from its bucket, Apply executes one command,
// and Freeze ends the batch. Freeze returns an immutable View for readers, and the Changes to
// write. A cluster applies the commands from its log; a standalone service applies them to its own
// file.
//
// The package must not know HTTP, clocks, randomness or the network, because every member must
// reach the same state from the same commands. Times are therefore in the commands. It owns no
// goroutine. A Registry may have one caller at a time, a View any number.
package registry
