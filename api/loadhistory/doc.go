// Package loadhistory keeps the last 15 minutes of a member's load, so that the console's charts are
// full when it opens.
//
// A Recorder samples counters that exist anyway, so requests do no work for it. All members sample
// at the same multiples of interval on their wall clocks, which lets Merge add up their steps.
//
// It owns no goroutine: Recorder.Run uses that of its caller.
package loadhistory
