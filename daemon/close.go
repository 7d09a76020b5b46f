package daemon

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

// stopTimeout bounds the shutdown after a failure, which may block on the cause of the failure, such as a hung
// disk.
const stopTimeout = 5 * time.Second

// errStartHung: a step of the start did not end when it was interrupted.
var errStartHung = errors.New("startup did not respond to cancellation and was abandoned")

// stepTimeout bounds each step of a graceful shutdown. It includes RequestTimeout, because the client server
// waits for running requests. Only a step that hangs reaches it.
func stepTimeout(c Config) time.Duration { return 2*stopTimeout + c.RequestTimeout() }

// closeStep is one thing to close when an attempt ends.
type closeStep struct {
	name string
	run  func()
	// independent: the later steps do not need this one, and continue if it hangs.
	independent bool
}

// A closer closes what an attempt has opened.
type closer struct {
	closeSteps []closeStep
	// stepTimeout is computed once, because it is needed while a step may be changing the configuration.
	stepTimeout time.Duration
	stopping    atomic.Bool // the shutdown has begun
	abandoned   atomic.Bool // a step of the start or of the shutdown hangs, and still runs
}

// onClose adds a step for the end of the attempt. Steps run in reverse order.
func (c *closer) onClose(name string, f func()) {
	c.closeSteps = append(c.closeSteps, closeStep{name: name, run: f})
}

// onCloseIndependent is onClose for the parts that serve clients. If they hang, the member must still
// transfer its leadership.
func (c *closer) onCloseIndependent(name string, f func()) {
	c.closeSteps = append(c.closeSteps, closeStep{name: name, run: f, independent: true})
}

// shutDown closes everything. After a request to stop and before another attempt, each step has its own
// timeout. After a failure, all steps together have stopTimeout. If a step hangs, the process exits anyway,
// which is as safe as a crash.
func (a *attempt) shutDown(failure error, startHung, restarting bool) {
	a.stopping.Store(true)
	if startHung {
		a.log.Warn().Err(errStartHung).Msg("exiting without a graceful shutdown")
		return
	}
	if a.repairer.needsRepair(failure) && a.running.Load() != nil {
		a.onClose("member", func() { a.repairer.haltMember(failure) })
	}
	if failure == nil || restarting {
		a.close(a.stepTimeout, a.log)
		return
	}
	if !runWithTimeout(stopTimeout, func() { a.close(stopTimeout, a.log) }) {
		a.log.Warn().Err(failure).Msg("graceful shutdown did not complete")
	}
}

// stopMemberFirst stops the member before the client port, whose requests would wait for entries that are
// never applied. They get an unknown outcome. A leader transfers its leadership first.
func (a *attempt) stopMemberFirst() {
	_ = a.node.Close() // the step that closes it again logs the error
	a.member.Stop()
}

func (c *closer) close(timeout time.Duration, log zerolog.Logger) {
	for _, step := range slices.Backward(c.closeSteps) {
		if runWithTimeout(timeout, step.run) {
			continue
		}
		c.abandoned.Store(true)
		log.Warn().Str("step", step.name).Dur("waited", timeout).Msg("shutdown step timed out; exiting without waiting for it")
		if !step.independent {
			return
		}
	}
	log.Info().Msg("stopped")
}

// runWithTimeout runs f, and reports whether it returned in time. If not, f continues in its goroutine.
func runWithTimeout(timeout time.Duration, f func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// logOnError returns a function that calls f and logs its error.
func (a *attempt) logOnError(name string, f func() error) func() {
	return func() {
		if err := f(); err != nil {
			a.log.Warn().Err(err).Msg("failed to close " + name)
		}
	}
}
