// Package keys has the commands that read and write keys: get, put, del, txn, watch, lease and
// compaction, whose arguments, output and exit codes are etcdctl's, and history, revert, import, export, tree and edit.
//
// It must not know how a member stores keys.
//
// Goroutines: watch has one for each watch, which it waits for, and one that reads standard input.
// edit has one that reads the answer to its question.
package keys
