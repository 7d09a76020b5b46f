// Package bolttx begins bbolt transactions in a file that may be damaged while it is open.
//
// bbolt panics if neither meta page is readable, and keeps its locks. A caller that recovers would then
// block forever in the next transaction, or in Close.
//
// Unlike package boltfile, it makes no system calls, so package kv stays portable. It imports no other
// package of conclave, and owns no goroutine.
package bolttx
