// Package merge builds an intact state file from the damaged files of all members. It is the last resort of
// a rebuild. Once one member succeeds, the others can copy its file.
//
// It does not open a damaged file with bbolt, and trusts none of its pages. The records of keys verify
// themselves and never change, so any page of any member is a source for them, even a free page. That is why
// a restore erases the free pages of a checksummed file. Everything else is only a candidate. The digests in
// the member's own file decide which candidates form the state: the total proves the table, and each row
// proves a bucket or a block of revisions. A search tries at most 2^24 combinations against a 64-bit digest.
//
// The result is a state that this member once had, so the members need not be at the same position. If the
// newest state cannot be proved complete, the merge tries older ones that the log continues. A value of which
// only the key is left is marked as missing. Anything else that no copy supplies fails the merge, including
// history that only this member had not compacted, and compressed values whose dictionary is damaged.
//
// Files are mapped, not loaded. The heap holds an index of their pages, one bucket or the IDs of one
// block, and a few MiB of values. Only if members have compacted differently does it hold an entry
// for each key.
//
// The package must not know raft or the log. It owns no goroutine, except for a timer that closes idle files.
package merge
