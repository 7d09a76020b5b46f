package testkit

import "runtime"

// AllocatedBy returns how many bytes the process allocates during a call. The test must not be parallel.
func AllocatedBy(call func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	call()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}
