//go:build !linux

package readahead

// willNeed leaves reading ahead to other systems.
func willNeed(_, _ uintptr) {}

func inCore(_, _ uintptr) bool { return true }
