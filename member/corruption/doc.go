// Package corruption finds members whose data differs from that of the others. Members hash the same revision
// and compare the hashes: before a member serves, after each compaction, and periodically if that is
// configured. A member counts as damaged when its hash differs from the one that a majority of all voters
// share. It then gets the alarm CORRUPT and serves no requests about keys. It keeps its vote, because its log
// is intact. Members whose checksums verify outweigh any number of members without checksums.
//
// A Converter makes the same comparison, of all replicated state, before a member's state file
// gets checksums.
//
// The package must not know how keys are stored or how members communicate. Its Host computes the hashes and
// sends the requests.
//
// Its Host runs Checker.Run on a goroutine. A comparison asks each member on a goroutine of
// its own and waits for all of them.
package corruption
