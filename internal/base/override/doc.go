// Package override lets tests that run whole members in their process replace constants that no
// setting reaches. Zero means the usual value. Only tests assign these variables, before they start
// a member. The package owns no goroutine.
package override

// LogSegmentBytes is the size of a new file of the Raft log.
var LogSegmentBytes int
