package membership

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// levelHost is a member whose state has only a feature level. Its other methods are nil.
type levelHost struct {
	Host
	mu      sync.Mutex
	level   uint32
	changed chan struct{}
}

func (h *levelHost) View() *fsm.View {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &fsm.View{Level: h.level}
}

func (h *levelHost) Changed() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.changed
}

// change announces a new state with a level.
func (h *levelHost) change(level uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.level = level
	close(h.changed)
	h.changed = make(chan struct{})
}

// A step stores the target size, and doctor fails until then. So a new level must not wait for a tick.
func TestManager_stepsAtOnceAtANewLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &levelHost{level: feature.FirstLevel, changed: make(chan struct{})}
		var steps atomic.Int32
		go New(Config{}, h, nil).repeat(t.Context(), time.Second, func() { steps.Add(1) })

		for _, tt := range []struct {
			event string
			cause func()
			want  int32
		}{
			{"the start", func() {}, 1},
			{"a change at the same level", func() { h.change(feature.FirstLevel) }, 0},
			{"a new level", func() { h.change(feature.ClusterSize) }, 1},
			{"three periods", func() { time.Sleep(3 * time.Second) }, 3},
		} {
			tt.cause()
			synctest.Wait()
			if got := steps.Swap(0); got != tt.want {
				t.Errorf("%s caused %d steps, want %d", tt.event, got, tt.want)
			}
		}
	})
}
