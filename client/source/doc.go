// Package source has what client/follow and client/mirror share: connecting to a source
// and a destination cluster, and a watch on the source that never resumes silently.
//
// It must not know what is replicated, or how.
//
// Goroutines: [WithWatch] runs one that receives from the stream, and waits for it.
package source
