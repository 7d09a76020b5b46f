// Package readahead asks the kernel to read a mapped file ahead of its reader.
//
// bbolt tells the kernel that its file is read at random. That suits single keys. But a reader of all records
// then waits for the disk every 4 KiB: at a millisecond each, 30 GB take two hours. A Window follows such a
// reader. A reader that knows which scattered pages it will need can Request them.
//
// The package imports no other package of conclave, and owns no goroutine.
package readahead
