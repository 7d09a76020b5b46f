// Package pruned summarizes the deletions that compactions have removed from a state file. With a
// [Summary], a member can prove that a watch has missed nothing. kv/resume.go has the safety argument.
//
// A summary depends on how its member has grouped the steps of pruning, so it is not a part of the
// replicated state. It describes the file that contains it: a defragmentation and a snapshot for another
// member keep it, hashes ignore it, and a restore or a merge of damaged files drops it.
//
// The package must not know the index or watches. It has no clock, and owns no goroutine.
package pruned
