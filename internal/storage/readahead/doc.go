// Package readahead lets the kernel read a mapped file ahead of a reader that goes through it.
//
// bbolt tells the kernel that its file is read at random. That suits single keys. But a reader of all
// records then waits for the disk once in 4 KiB: with a millisecond for each, 30 GB take two hours. A Window
// follows such a reader. One that knows which scattered pages it will need can Request them.
//
// The package knows nobody, and owns no goroutine.
package readahead
