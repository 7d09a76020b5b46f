package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// How much the heap may grow between two garbage collections, in bytes above the live ones.
// Go's own rule is the size of the live heap. With a small store it collects many times a
// second for nothing, and a store of half a gibibyte can take a gibibyte.
//
// Each collection looks at the whole live heap. So a large heap has to grow by a share of its size,
// or the cost of a write would grow with the number of keys.
const (
	minGrowth  = 64 << 20
	maxGrowth  = 224 << 20 // while leastShare of the live heap is less
	leastShare = 6         // a sixth
)

// growthPercent returns the setting of Go's garbage collector for a number of live bytes.
func growthPercent(alive uint64) int {
	alive = max(alive, 1<<20)
	growth := min(max(alive, minGrowth), max(maxGrowth, alive/leastShare))
	return int(growth * 100 / alive)
}

// paceCollector keeps to the bounds above until ctx is done, unless the user has
// set GOGC. It looks at the heap after each collection.
func paceCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	collected := make(chan struct{}, 1)
	announceCollections(ctx, collected)
	alive := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	last := 100
	defer func() { debug.SetGCPercent(100) }()
	for {
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
		metrics.Read(alive)
		// Setting it stops everybody for a moment: not for less than a tenth.
		if percent := growthPercent(alive[0].Value.Uint64()); percent*10 < last*9 || percent*10 > last*11 {
			debug.SetGCPercent(percent)
			last = percent
		}
	}
}

// announceCollections signals on c now, and after each collection. The collector then cleans up
// an object without references, and the cleanup makes the next such object.
func announceCollections(ctx context.Context, c chan<- struct{}) {
	type canary struct{ _ [16]byte }
	wait.Signal(c)
	if ctx.Err() == nil {
		runtime.AddCleanup(&canary{}, func(c chan<- struct{}) { announceCollections(ctx, c) }, c)
	}
}
