// Package digest detects damaged, missing, stale and misplaced records in a state file.
//
// A checksummed file has a table of digests. A digest is the number of a set of records and the sum
// of their hashes. Each bucket has one row over its keys and values, except for the key bucket:
// package kv keeps a row for each block of its revisions. A total covers all rows.
//
// A write adds the hash of the new record and subtracts that of the old one, in the same
// transaction. Digests are never recomputed from the disk, so a write cannot hide damage: a
// digest that does not match stays that way.
//
// All writes to a state file go through this package. In a file without digests, they are plain
// bbolt writes. The functions may panic on a damaged page, as bbolt does.
//
// The package owns no goroutines.
package digest
