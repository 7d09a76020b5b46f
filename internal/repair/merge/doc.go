// Package merge builds an intact state file from damaged ones. It is the last resort of a repair.
//
// It does not open a damaged file with bbolt, and trusts none of its pages. The records of keys verify
// themselves and never change, so any page of any member is a source for them, even a free page.
// Everything else is only a candidate. The file's digests decide which candidates form the state: the
// total proves the table, and each row proves a bucket or a block of revisions. A search tries at most
// 2^24 combinations against a 64-bit digest. If none matches, the salvage fails.
//
// The result is a state that this member once had, so the members need not be at the same position.
//
// Files are mapped, not loaded. The heap holds an index of their pages, one bucket or the IDs of one
// block, and a few MiB of values. Only if members have compacted differently does it hold an entry
// for each key.
//
// The package must not know raft or the log. It owns no goroutine, except for a timer that closes idle files.
//
// # Files
//
//   - page.go: parses one page that may be damaged.
//   - file.go: finds the records, dictionaries and versions of a file.
//   - query.go: what a file gives to a merge.
//   - peers.go: the same between members.
//   - search.go: finds the candidates that match a digest.
//   - buckets.go, blocks.go: the candidates for a bucket, and for a block of revisions.
//   - lost.go: the heads for placeholders.
//   - merge.go: writes the new file.
package merge
