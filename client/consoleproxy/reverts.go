package consoleproxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Each plan has a temporary file while it is computed, awaits confirmation, or runs.
const (
	maxPlanning = 2 // further requests wait
	maxPreviews = 4 // a further one replaces the oldest
	maxRuns     = 8 // one for each user; a further one replaces the oldest that has ended
)

var (
	errNoPreview  = errors.New("nothing was written, because this preview is no longer available; start the revert again")
	errKubernetes = errors.New("the console does not write Kubernetes objects; use conclave revert")
	errRunning    = errors.New("another revert is still running; wait until it has finished")
	errNoUndo     = errors.New("this revert can no longer be undone")
	errStopped    = errors.New("the console was stopped")
)

// revertStatus describes a confirmed revert to the page.
type revertStatus struct {
	Preview revertPreview `json:"preview"`
	Done    int64         `json:"done"`             // keys
	Result  *revertResult `json:"result,omitempty"` // nil while it runs
}

// revertResult describes a revert that has ended. Its keys are those that were skipped after the preview.
type revertResult struct {
	summary
	Error     string `json:"error,omitempty"`
	Uncertain bool   `json:"uncertain"`   // more keys may have been written
	Base      int64  `json:"base,string"` // the last revision before the writes
	Undoable  bool   `json:"undoable"`

	last   int64  // the revision of the last write
	undoID string // of the plan that goes from last to Base
}

// revertRun is the last revert that a user has confirmed.
type revertRun struct {
	user   string
	status revertStatus // guarded by reverts.mu
}

// reverts has the previews and the runs of all users. They outlive the page, so a reload interrupts nothing.
type reverts struct {
	ctx      context.Context // of the runs
	flags    string          // see Options.Flags
	notef    func(format string, args ...any)
	planning chan struct{} // a semaphore
	running  sync.WaitGroup

	mu          sync.Mutex
	closed      bool
	previews    []*revertPlan // the oldest first
	runs        []*revertRun  // the oldest first
	interrupted []error
}

func newReverts(ctx context.Context, o Options) *reverts {
	r := &reverts{ctx: ctx, flags: o.Flags, notef: o.Notef, planning: make(chan struct{}, maxPlanning)}
	if r.notef == nil {
		r.notef = func(string, ...any) {}
	}
	return r
}

// close waits for the runs, whose context must have been canceled. It returns an error for each that was interrupted.
func (r *reverts) close() error {
	r.mu.Lock()
	r.closed = true
	for _, plan := range r.previews {
		plan.Close()
	}
	r.previews = nil
	r.mu.Unlock()

	r.running.Wait()
	return errors.Join(r.interrupted...)
}

// plan is newRevertPlan within the limit of maxPlanning.
func (r *reverts) plan(ctx context.Context, caller revertCaller, target revertTarget, previewRevision int64) (*revertPlan, error) {
	select {
	case r.planning <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-r.planning }()
	return newRevertPlan(ctx, caller, target, previewRevision)
}

// preview plans a revert from the current revision.
func (r *reverts) preview(ctx context.Context, caller revertCaller, target revertTarget) (*revertPreview, error) {
	if target.Prefix == nil || target.Revision <= 0 {
		return nil, fmt.Errorf("%w: a revert requires a prefix and a positive revision", errInvalidRequest)
	}
	plan, err := r.plan(ctx, caller, target, 0)
	if err != nil {
		return nil, err
	}
	return r.offer(plan)
}

// previewUndo plans the undo of a run. That has only the keys which the run wrote, and skips those that have changed since.
func (r *reverts) previewUndo(ctx context.Context, caller revertCaller, request revertID) (*revertPreview, error) {
	status := r.statusOf(caller.user)
	hasEnded := status != nil && status.Preview.ID == request.ID && status.Result != nil
	if !hasEnded || !status.Result.Undoable {
		return nil, errNoUndo
	}

	plan, err := r.planUndo(ctx, caller, status.Preview.Prefix, status.Result)
	if err != nil {
		return nil, err
	}
	if plan.ID() != status.Result.undoID {
		plan.Close()
		return nil, fmt.Errorf("%w, because the cluster was restored", errNoUndo)
	}
	return r.offer(plan)
}

func (r *reverts) planUndo(ctx context.Context, caller revertCaller, prefix []byte, result *revertResult) (*revertPlan, error) {
	return r.plan(ctx, caller, revertTarget{Prefix: prefix, Revision: result.Base}, result.last)
}

// offer keeps a plan until it is confirmed, discarded or replaced.
func (r *reverts) offer(plan *revertPlan) (*revertPreview, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		plan.Close()
		return nil, errStopped
	}

	if len(r.previews) == maxPreviews {
		r.previews[0].Close()
		r.previews = slices.Delete(r.previews, 0, 1)
	}
	r.previews = append(r.previews, plan)
	return &plan.preview, nil
}

// discard forgets a preview, or a run that has ended.
func (r *reverts) discard(_ context.Context, caller revertCaller, request revertID) (*struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if i := r.findPreview(caller.user, request.ID); i >= 0 {
		r.previews[i].Close()
		r.previews = slices.Delete(r.previews, i, i+1)
	}
	r.runs = slices.DeleteFunc(r.runs, func(run *revertRun) bool {
		return run.user == caller.user && run.status.Preview.ID == request.ID && run.hasEnded()
	})
	return &struct{}{}, nil
}

// lastRun is the response to a request for the status.
type lastRun struct {
	Revert *revertStatus `json:"revert"` // nil if there is none
}

// status returns the caller's last run.
func (r *reverts) status(_ context.Context, caller revertCaller, _ struct{}) (*lastRun, error) {
	return &lastRun{r.statusOf(caller.user)}, nil
}

func (r *reverts) statusOf(user string) *revertStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := r.findRun(user); i >= 0 {
		return new(r.runs[i].status)
	}
	return nil
}

// apply starts to write a previewed plan. A repeated request only returns the status.
func (r *reverts) apply(_ context.Context, caller revertCaller, request revertID) (*lastRun, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := r.findRun(caller.user); i >= 0 && r.runs[i].status.Preview.ID == request.ID {
		return &lastRun{new(r.runs[i].status)}, nil
	}

	i := r.findPreview(caller.user, request.ID) // there is none after close
	if i < 0 {
		return nil, errNoPreview
	}
	plan := r.previews[i]
	if plan.preview.Kubernetes {
		return nil, errKubernetes
	}
	if err := r.makeRoomForRun(caller.user); err != nil {
		return nil, err
	}

	run := &revertRun{user: caller.user, status: revertStatus{Preview: plan.preview}}
	r.previews = slices.Delete(r.previews, i, i+1)
	r.runs = append(r.runs, run)
	r.running.Go(func() { r.execute(run, plan, caller) })
	return &lastRun{new(run.status)}, nil
}

// findPreview returns an index of previews, or -1. The caller holds r.mu.
func (r *reverts) findPreview(user, id string) int {
	return slices.IndexFunc(r.previews, func(plan *revertPlan) bool { return plan.user == user && plan.preview.ID == id })
}

// findRun returns an index of runs, or -1. The caller holds r.mu.
func (r *reverts) findRun(user string) int {
	return slices.IndexFunc(r.runs, func(run *revertRun) bool { return run.user == user })
}

func (run *revertRun) hasEnded() bool { return run.status.Result != nil }

// makeRoomForRun forgets the user's last run, or another one if there are too many. The caller holds r.mu.
func (r *reverts) makeRoomForRun(user string) error {
	i := r.findRun(user)
	if i < 0 && len(r.runs) < maxRuns {
		return nil
	}
	if i < 0 {
		i = slices.IndexFunc(r.runs, (*revertRun).hasEnded)
	}

	if i < 0 || !r.runs[i].hasEnded() {
		return errRunning
	}
	r.runs = slices.Delete(r.runs, i, i+1)
	return nil
}

// execute writes a plan, and closes it. It also reports to the terminal, because the page may be gone.
func (r *reverts) execute(run *revertRun, plan *revertPlan, caller revertCaller) {
	name := fmt.Sprintf("revert of the prefix %q to revision %d", plan.preview.Prefix, plan.preview.Revision)
	resume := r.resumeAdvice(plan.preview)
	if plan.Large() { // the process may be killed
		r.notef("Starting the %s. If it is interrupted, %s", name, resume)
	}

	written, err := plan.apply(r.ctx, caller, func(done int64) {
		r.mu.Lock()
		defer r.mu.Unlock()
		run.status.Done = done
	})
	plan.Close()

	result := &revertResult{summary: plan.takeSummary(written.Counts), Uncertain: written.Uncertain, Base: written.Base, last: written.Revision}
	if written.Writes() > 0 && !written.Uncertain {
		r.prepareUndo(caller, plan, written.Shared, result)
	}

	var interrupted error
	progress := fmt.Sprintf("%d of %d keys", written.Writes(), plan.Writes())
	switch {
	case err == nil:
		r.notef("The %s has written %s.", name, progress)
	case r.ctx.Err() != nil:
		result.Error = errStopped.Error()
		interrupted = fmt.Errorf("the %s is incomplete: it was interrupted after at least %s\nTo finish it, %s", name, progress, resume)
	default:
		result.Error = err.Error()
		r.notef("The %s failed after at least %s: %v\nTo finish it, %s", name, progress, err, resume)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	run.status.Result = result
	if interrupted != nil {
		r.interrupted = append(r.interrupted, interrupted)
	}
}

// prepareUndo offers an undo, unless that would also undo a write of another client. shared is Result.Shared. It records
// what the undo must consist of, because a restore can give the same numbers to other revisions.
func (r *reverts) prepareUndo(caller revertCaller, plan *revertPlan, shared bool, result *revertResult) {
	undo, err := r.planUndo(r.ctx, caller, plan.preview.Prefix, result)
	if err != nil {
		return // no undo is offered
	}
	defer undo.Close()
	if shared && !undo.undoes(plan) {
		return
	}

	result.undoID = undo.ID()
	result.Undoable = true
}

func (r *reverts) resumeAdvice(preview revertPreview) string {
	arguments, ok := strings.CutPrefix(preview.Command, "conclave")
	if !ok {
		return "revert to that revision again in the console."
	}
	return "run:\n  conclave " + r.flags + arguments
}
