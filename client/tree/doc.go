// Package tree measures the keys below a prefix, and their history. It needs only permission to read them.
//
// A member knows how many pages are in use, but not how many of them contain history. So the history is
// read: it is the keys at the last compaction, plus all later events, minus the current keys.
//
// It must not know the command line, or how a member stores keys. It owns no goroutine.
package tree
