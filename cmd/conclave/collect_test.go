package main

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestGrowthPercent_bounds(t *testing.T) {
	for liveHeap, wantGrowth := range map[uint64]uint64{
		1 << 20: 64 << 20, 32 << 20: 64 << 20, 64 << 20: 64 << 20, 100 << 20: 100 << 20, 150 << 20: 150 << 20, 256 << 20: 224 << 20, 448 << 20: 224 << 20, 1 << 30: 224 << 20, 12 << 30: 2 << 30,
	} {
		got := liveHeap * uint64(growthPercent(liveHeap)) / 100
		// The percentage is an integer, so allow 2% of the live heap for rounding.
		if got > wantGrowth || got < wantGrowth-liveHeap/50 {
			t.Errorf("with %d MiB alive the heap may grow by %d MiB, not %d", liveHeap>>20, got>>20, wantGrowth>>20)
		}
	}
}

// When the live heap grows or shrinks, tuneGC sets GOGC after the next
// collection. In the end it restores the old value.
func TestPaceCollector_followsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	memory := budget.New(8 << 30)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { tuneGC(ctx, memory) })

	currentGOGC := func() uint64 {
		samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(samples)
		return samples[0].Value.Uint64()
	}
	await := func(what string, ok func(percent uint64) bool) {
		t.Helper()
		for deadline := time.Now().Add(20 * time.Second); !ok(currentGOGC()); {
			if time.Now().After(deadline) {
				t.Fatalf("%s: still at %d %%", what, currentGOGC())
			}
			runtime.GC()
		}
	}

	await("a small heap", func(p uint64) bool { return p > 200 })
	ballast := make([]byte, 400<<20)
	await("a large heap", func(p uint64) bool { return p < 60 })
	await("the budget to learn of it", func(uint64) bool { return memory.Usage().Own >= 400<<20 })
	ballast[0] = 1 // keeps the ballast alive until here

	cancel()
	wg.Wait()
	if p := currentGOGC(); p != 100 {
		t.Errorf("GOGC was not restored: %d %%", p)
	}
}

func TestFollowLimit_setsGosLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	budget.ForProcess() // reads GOMEMLIMIT before it is replaced

	for meminfo, want := range map[string]int64{"": 7 << 30, "MemTotal: 16777216 kB": 14 << 30} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*limitInterval)
			defer cancel()

			root := fstest.MapFS{"proc/meminfo": {Data: []byte(meminfo)}}
			trackMemoryLimit(ctx, budget.New(8<<30), root, zerolog.Nop())
			if limit := debug.SetMemoryLimit(-1); limit != want {
				t.Errorf("Go's memory limit is %d, want %d", limit, want)
			}
		})
	}
}
