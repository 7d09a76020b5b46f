package main

import (
	"runtime"
	"runtime/metrics"
	"syscall"
	"time"
)

type stage int

const (
	batching stage = iota
	logging
	applying
	committing
	routing
	responding
	respondingPrev
	pruningIndex
	pruningDatabase
	collecting
	stages
)

var stageNames = [stages]string{
	batching:        "batching",
	logging:         "WAL, with sync",
	applying:        "apply",
	committing:      "commit to the database",
	routing:         "watch routing, for two API servers",
	responding:      "watch responses for one API server",
	respondingPrev:  "watch responses for one API server, prev_kv",
	pruningIndex:    "compaction of the index",
	pruningDatabase: "compaction of the database",
	collecting:      "garbage collection for all stages",
}

// costs are the times of each stage, in seconds.
type costs [stages]struct{ cpu, elapsed float64 }

// A meter adds up the times of the stages.
type meter struct {
	costs costs
	live  uint64 // bytes on the heap after the last collection
}

// measure adds the time of f to a stage. CPU time is that of the process, in user and kernel mode.
func (m *meter) measure(s stage, f func() error) error {
	cpu := cpuSeconds()
	began := time.Now()
	err := f()
	m.costs[s].elapsed += time.Since(began).Seconds()
	m.costs[s].cpu += cpuSeconds() - cpu
	return err
}

// take returns the costs since the last call for each second of load.
func (m *meter) take(seconds float64) (c costs) {
	for s, sum := range m.costs {
		c[s].cpu = sum.cpu / seconds
		c[s].elapsed = sum.elapsed / seconds
	}
	m.costs = costs{}
	return c
}

// collect runs the garbage collector if a server would (cmd/conclave/collect.go). It runs only here,
// between the stages, because its background work would count for whichever stage is running.
func (m *meter) collect() error {
	if heapBytes() < m.live+min(max(m.live, 64<<20), max(224<<20, m.live/2)) {
		return nil
	}
	return m.measure(collecting, func() error {
		runtime.GC()
		m.live = heapBytes()
		return nil
	})
}

func heapBytes() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

func cpuSeconds() float64 {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // fails only for invalid arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
}
