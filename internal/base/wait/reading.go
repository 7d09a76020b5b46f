package wait

import "time"

// slowestRead is the lowest rate at which a job that reads a whole database counts as working, in bytes a second. It
// allows for several passes at half speed, on a disk that others use too.
const slowestRead = 4 << 20

// Reading returns what to add to the timeout of a job that reads a whole database of some size.
func Reading(bytes int64) time.Duration { return time.Duration(bytes/slowestRead) * time.Second }
