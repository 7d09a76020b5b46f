// Package durable writes files that survive a power failure: it syncs the data before it renames the file,
// and syncs the directory before the call returns. It also holds the lock that keeps a second process out of
// a directory, and keeps checksummed copies of small files; see checked.go.
//
// It must not know what the files mean, and owns no goroutine.
package durable
