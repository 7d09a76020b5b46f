package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/outage"
)

// Beside its index, a test restore needs buffers, and the queues of a state machine, to which budget.Scaled applies.
const (
	testRestoreBuffers = 16 << 20
	testRestoreQueues  = 128 << 20
)

// testRestoreKind is what a test restore checks.
type testRestoreKind int

const (
	ofSnapshot testRestoreKind = iota
	ofSegments
	testRestoreKinds
)

// testRestores keeps test restores within the memory budget. Each loads a second index of all keys.
type testRestores struct {
	memory  *budget.Budget
	running sync.Mutex // so that one is never skipped because of another

	mu      sync.Mutex
	reasons [testRestoreKinds]string // why the last one had no result
}

// run calls restore, unless an index of indexBytes does not fit beside the member's own. A restore takes long and
// cannot be interrupted, so run abandons it when ctx ends. It must write only to its own directory.
func (r *testRestores) run(ctx context.Context, kind testRestoreKind, indexBytes int64, restore func() error) error {
	_, err := outage.Call(ctx, "the test restore", func() (struct{}, error) {
		return struct{}{}, r.runIfItFits(kind, indexBytes, restore)
	})
	return err
}

func (r *testRestores) runIfItFits(kind testRestoreKind, indexBytes int64, restore func() error) (err error) {
	r.running.Lock()
	defer r.running.Unlock()
	defer func() { r.record(kind, err) }()

	need := indexBytes + testRestoreBuffers + budget.Scaled(testRestoreQueues)
	release, err := r.memory.Reserve(need, indexBytes)
	if err != nil {
		return fmt.Errorf("%w; raise the memory limit", err)
	}
	defer release()
	return restore()
}

func (r *testRestores) record(kind testRestoreKind, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.reasons[kind] = ""
	if err != nil && !errors.Is(err, backup.ErrDiffers) { // a difference is reported as a failure
		r.reasons[kind] = err.Error()
	}
}

// notRun returns why the last test restore of either kind had no result, or "".
func (r *testRestores) notRun() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.reasons[:]...)
}
