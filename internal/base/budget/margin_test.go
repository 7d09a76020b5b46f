package budget

import (
	"io/fs"
	"math"
	"strconv"
	"syscall"
	"testing"
	"testing/fstest"
)

// admitFleet admits 4,000 agents of one user.
func admitFleet(t *testing.T, b *Budget) {
	t.Helper()
	for i := range 4000 {
		if take(b, Connections, "app", 30<<10) == nil || take(b, Streams, "app", 44<<10) == nil {
			t.Fatalf("agent %d was refused", i)
		}
	}
}

func TestBudget_activeFleetStaysWithinTheHeap(t *testing.T) {
	b := New(512 * mib)
	b.Measured(40 * mib)
	admitFleet(t, b)
	if b.Overdrawn() {
		t.Error("an admitted fleet overdraws the budget")
	}

	for kind := range Kinds {
		flood(b, kind, "app", mib/16)
	}
	if b.serverBytes+b.used > b.HeapLimit() {
		t.Errorf("clients hold %d MiB", b.used/mib)
	}
}

func TestBudget_forgetsAPeakBesideAFleet(t *testing.T) {
	b := New(512 * mib)
	b.Measured(20 * mib)
	admitFleet(t, b)

	b.Measured(b.used + 100*mib)
	b.Measured(b.used - 30*mib)
	if b.serverBytes != 20*mib {
		t.Errorf("own data is %d MiB, want 20", b.serverBytes/mib)
	}
}

type fakeHeap struct{ alive, garbage, collections int64 }

func (h *fakeHeap) InUse() int64 { return h.alive + h.garbage }

func (h *fakeHeap) Collect() {
	h.garbage = 0
	h.collections++
}

func TestHold_garbageCountsUntilItIsCollected(t *testing.T) {
	for name, grow := range map[string]func(*Hold){
		"at once": func(h *Hold) { _ = h.Grow(t.Context(), 200*mib) },
		"in steps": func(h *Hold) {
			for range 200 {
				h.TryGrow(mib)
			}
		},
	} {
		b := New(512 * mib)
		heap := &fakeHeap{alive: 100 * mib}
		b.Manage(heap)

		for range 3 {
			h := b.Hold(Responses, Client{})
			grow(&h)
			heap.garbage += h.Bytes()
			h.Release()
		}
		if heap.collections != 2 {
			t.Errorf("%s: %d collections, want one before each repetition", name, heap.collections)
		}
	}
}

func TestAwaitRoom_collectsOnlyIfItCanHelp(t *testing.T) {
	for liveMiB, wantCollections := range map[int64]int64{100: 0, 400: 1, 460: 1} {
		b := New(512 * mib)
		heap := &fakeHeap{alive: liveMiB * mib, garbage: 60 * mib}
		b.Manage(heap)

		admitFleet(t, b)
		for range 2 {
			if got := b.AwaitRoom(); got != (liveMiB < 448) {
				t.Errorf("%d MiB alive: got %v", liveMiB, got)
			}
		}
		if heap.collections != wantCollections {
			t.Errorf("%d MiB alive: %d collections, want %d", liveMiB, heap.collections, wantCollections)
		}
	}
}

func TestRuntimeLimit_usualManifests(t *testing.T) {
	for name, c := range map[string]struct{ value, want, resized int64 }{
		"unset or off":              {math.MaxInt64, 448, 896},
		"the full limit":            {512 * mib, 448, 896},
		"a divisor of 1Mi":          {512, 448, 896},
		"a request that is not set": {0, 448, 896},
		"the node's memory":         {64 << 30, 448, 896},
		"nearly the limit":          {500 * mib, 448, 500},
		"a lower limit":             {300 * mib, 300, 300},
	} {
		b := New(512 * mib)
		configured := configuredLimit(c.value, 512*mib)

		for system, want := range map[int64]int64{512: c.want, 1024: c.resized} {
			b.resize(system*mib, configured)
			if got := b.RuntimeLimit() / mib; got != want {
				t.Errorf("%s in %d MiB: got %d MiB, want %d", name, system, got, want)
			}
		}
	}
}

// exhaustedFS has no descriptor left for the file with the limit.
type exhaustedFS struct{ fs.FS }

func (e exhaustedFS) Open(name string) (fs.File, error) {
	if name == "sys/fs/cgroup/memory.max" {
		return nil, syscall.EMFILE
	}
	return e.FS.Open(name)
}

func TestFollowSystem_raisedLoweredAndUnreadable(t *testing.T) {
	b := New(128 * mib)
	for _, limit := range []int64{512 * mib, 256 * mib} {
		root := fstest.MapFS{
			"proc/meminfo":             {Data: []byte("MemTotal: 8000000 kB")},
			"proc/self/cgroup":         {Data: []byte("0::/")},
			"sys/fs/cgroup/memory.max": {Data: strconv.AppendInt(nil, limit, 10)},
		}
		if !b.FollowSystem(root) || b.Limit() != limit {
			t.Errorf("the limit is %d, want %d", b.Limit(), limit)
		}
		if b.FollowSystem(exhaustedFS{root}) {
			t.Errorf("a failed read changed the limit to %d", b.Limit())
		}
	}
}
