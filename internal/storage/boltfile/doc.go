// Package boltfile implements bbolt's file format: pages, meta pages, free lists and trees.
//
// bbolt trusts its file. A damaged page can make it read outside the file, allocate gigabytes, free pages
// that are in use, or loop forever. So pages are checked before bbolt reads them: by Check before a file
// is opened, by LazyChecker if Check has skipped them, and by a Checker in each write transaction. These checks
// cover the structure, not the content of records. Guard turns the remaining panics into errors.
//
// The package must not know Raft or what the records mean. It owns no goroutine.
package boltfile
