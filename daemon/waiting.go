package daemon

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// A start that takes long logs what it waits for: first after firstWaitLog, then with growing
// pauses up to maxWaitLog.
const (
	firstWaitLog = 5 * time.Second
	maxWaitLog   = time.Minute
	// When the delay has grown to diagnoseAfter, the start also asks the doctor.
	diagnoseAfter = 8 * firstWaitLog
)

// startStatus describes what a start is waiting for. Every step sets it, and may add details of what is
// missing.
type startStatus struct {
	initialDelay, maxDelay time.Duration
	// diagnose looks for the cause when a step takes very long. It may be nil.
	diagnose    func(context.Context)
	openEnded   atomic.Bool   // the wait may last indefinitely, as for a standby, so it is not diagnosed
	stepChanged chan struct{} // tells logUntil that the next step has begun

	mu      sync.Mutex
	step    string
	missing string
	advice  string // precedes the details of what is missing
	since   time.Time
	publish func([]byte) // may be nil
}

func newStartStatus() *startStatus {
	return &startStatus{initialDelay: firstWaitLog, maxDelay: maxWaitLog, stepChanged: make(chan struct{}, 1)}
}

func (w *startStatus) setWaiting(step string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.step == step {
		return
	}
	w.step = step
	w.missing = ""
	w.since = time.Now()
	wait.Signal(w.stepChanged)
	w.publishLocked()
}

// publishTo sets the function that tells conclave status what the start waits for. nil withdraws that.
func (w *startStatus) publishTo(publish func([]byte)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.publish != nil {
		w.publish(nil)
	}
	w.publish = publish
}

func (w *startStatus) publishLocked() {
	if w.publish != nil {
		w.publish([]byte("waiting for " + w.describeLocked()))
	}
}

// describe returns the step and what it is missing, or "" before the first step.
func (w *startStatus) describe() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.describeLocked()
}

func (w *startStatus) describeLocked() string {
	return strings.TrimSuffix(w.step+": "+w.missing, ": ")
}

// setAdvice names a likely cause of the following waits, which their steps cannot detect.
func (w *startStatus) setAdvice(advice string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advice = advice
}

// setMissing sets what exactly is missing, in words for the operator.
func (w *startStatus) setMissing(missing string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.advice != "" && missing != "" {
		missing = w.advice + ". Otherwise: " + missing
	}
	if w.missing != missing {
		w.missing = missing
		w.publishLocked()
	}
}

// logUntil logs what the start waits for, with backoff, until ctx is done or the start is
// over.
func (w *startStatus) logUntil(ctx context.Context, done <-chan struct{}, log zerolog.Logger) {
	backoff := wait.Backoff{Min: w.initialDelay, Max: w.maxDelay}
	pause := backoff.Next()

	for {
		select {
		case <-time.After(pause):
			pause = backoff.Next()
			w.logOnce(log)
			if pause >= min(diagnoseAfter, w.maxDelay) && w.diagnose != nil && !w.openEnded.Load() {
				w.diagnose(ctx)
			}
		case <-w.stepChanged:
			backoff.Reset()
			pause = backoff.Next()
		case <-done:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (w *startStatus) logOnce(log zerolog.Logger) {
	w.mu.Lock()
	defer w.mu.Unlock()
	line := log.Warn().Str("since", time.Since(w.since).Round(time.Second).String())
	if w.missing != "" {
		line = line.Str("missing", w.missing)
	}
	line.Msg("not serving yet: waiting for " + w.step)
}

// runDoctor lets the doctor check this host while a start waits, and logs each problem once.
func (a *attempt) runDoctor(ctx context.Context, logged map[string]bool) {
	e := probe.New(ctx, a.host.UserConfig, false)
	for _, r := range doctor.Run(ctx, doctor.Start, doctor.Patient{Host: e, Members: e.Members}) {
		for _, problem := range r.Problems {
			if !logged[problem] && ctx.Err() == nil && !a.isReady() {
				logged[problem] = true
				a.log.Warn().Str("check", r.Check).Msg(problem)
			}
		}
	}
}
