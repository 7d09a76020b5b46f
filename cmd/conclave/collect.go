package main

import (
	"context"
	"io/fs"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/lategc"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// How much the heap may grow between two garbage collections, in bytes above the live ones.
// Go's own rule is the size of the live heap. With a small store it collects many times a
// second for nothing, and a store of half a gibibyte can take a gibibyte.
//
// Each collection looks at the whole live heap. So a large heap has to grow by a share of its size,
// or the cost of a write would grow with the number of keys.
const (
	minGrowth        = 64 << 20
	maxGrowth        = 224 << 20 // applies until 1/minGrowthDivisor of the live heap is larger
	minGrowthDivisor = 6         // a sixth
)

// growthPercent returns the setting of Go's garbage collector for a number of live bytes.
func growthPercent(live uint64) int {
	live = max(live, 1<<20)
	growth := min(max(live, minGrowth), max(maxGrowth, live/minGrowthDivisor))
	return int(growth * 100 / live)
}

// settleTime is how long the process may go without a collection before it counts as idle.
const settleTime = 2 * time.Second

// limitInterval is the time between two readings of the container's memory limit.
const limitInterval = time.Second

// trackMemoryLimit keeps the budget and Go's memory limit in line with the container's limit until ctx is done.
// root is the root directory.
func trackMemoryLimit(ctx context.Context, memory *budget.Budget, root fs.FS, log zerolog.Logger) {
	current := memory.RuntimeLimit()
	configured := debug.SetMemoryLimit(current)
	if configured < budget.MinConfigured {
		log.Warn().Int64("bytes", configured).Msg("ignoring GOMEMLIMIT, which is too low; remove it, or add a unit such as MiB")
	}

	for range wait.Every(ctx, limitInterval) {
		if memory.FollowSystem(root) {
			log.Info().Int64("bytes", memory.Limit()).Msg("the memory limit has changed")
		}

		// A change stops all goroutines for a moment, so small ones are skipped.
		if target := memory.RuntimeLimit(); max(target-current, current-target) > current/256 {
			debug.SetMemoryLimit(target)
			current = target
		}
	}
}

// goHeap is the budget.Heap of this process.
type goHeap struct{}

func (goHeap) InUse() int64 {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, // Go reuses or releases these at its memory limit
	}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64() - samples[2].Value.Uint64())
}

func (goHeap) Collect() { runtime.GC() }

// tuneGC controls Go's garbage collector until ctx is done. It keeps to the bounds above unless the user has
// set GOGC. After each collection, it tells the budget how much memory is alive.
func tuneGC(ctx context.Context, memory *budget.Budget) {
	memory.Manage(goHeap{})

	managesGOGC := os.Getenv("GOGC") == ""
	percent := 100
	if managesGOGC {
		lategc.End()
		runtime.GC() // the live heap is unknown before the first collection
		defer debug.SetGCPercent(100)
	}

	collected := make(chan struct{}, 1)
	notifyOnGC(ctx, collected)
	idle := time.NewTimer(settleTime)
	defer idle.Stop()

	for {
		select {
		case <-collected:
		case <-idle.C:
			// The last collection may have measured full queues, and Go starts the next one only after two minutes.
			if memory.Constrained() {
				runtime.GC()
			}
			idle.Reset(settleTime)
			continue
		case <-ctx.Done():
			return
		}

		heap, total := liveBytes()
		if managesGOGC {
			percent = setGCPercent(percent, growthPercent(heap))
		}
		memory.Measured(int64(total))
		idle.Reset(settleTime)
	}
}

// liveBytes returns the size of the heap after the last collection, and that size plus the stacks and Go's own data.
func liveBytes() (heap, all uint64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/metadata/other:bytes"},
	}
	metrics.Read(samples)
	for _, s := range samples {
		all += s.Value.Uint64()
	}
	return samples[0].Value.Uint64(), all
}

// setGCPercent changes the collector's setting, and returns the one in effect. A change stops all goroutines for
// a moment, so it skips those of less than a tenth.
func setGCPercent(current, target int) int {
	if target*10 >= current*9 && target*10 <= current*11 {
		return current
	}
	debug.SetGCPercent(target)
	return target
}

// notifyOnGC signals on c now, and after each collection. The collector then cleans up
// an object without references, and the cleanup makes the next such object.
func notifyOnGC(ctx context.Context, c chan<- struct{}) {
	type canary struct{ _ [16]byte }
	wait.Signal(c)
	if ctx.Err() == nil {
		runtime.AddCleanup(&canary{}, func(c chan<- struct{}) { notifyOnGC(ctx, c) }, c)
	}
}
