// Package defrag returns free space in a member's state file to the file system, while the member
// serves requests. It does so when a user asks, and automatically when it is worth it. Only one
// member at a time defragments automatically, and only while its disk is not busy.
//
// The package must not know what the state file contains, or how members communicate.
//
// Its Host runs Defragmenter.Run on a goroutine. Run starts one more for each replaced file, to close it
// after its last reader, and waits for them.
package defrag
