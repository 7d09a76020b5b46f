package join

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

// ErrRequestWithdrawn means that the host has given up its restore request. It must start over with a new Candidate.
var ErrRequestWithdrawn = errors.New("the restore request was withdrawn")

// withdrawRequest deletes the key of a host that will join a running cluster, such as a standby. That host may wait for
// months, and must not restore afterwards.
func (c *Candidate) withdrawRequest() error {
	if err := c.h.Dir.WithdrawRequest(*c.h.Request); err != nil {
		return fmt.Errorf("cannot withdraw the restore request: %w", err)
	}
	c.h.Log.Info().Msg("not restoring, because a cluster runs that this restore does not replace; deleted the copy of the key, and joining that cluster")
	return ErrRequestWithdrawn
}

// warnIfFlagUnused says once that --restore-from restores nothing.
func (c *Candidate) warnIfFlagUnused(step start.Step) {
	if c.warnedOfFlag || c.h.Request != nil || !c.evidence.ForgoesRestore(step) {
		return
	}
	c.warnedOfFlag = true
	c.h.Log.Warn().Msg(`--restore-from restores nothing, because a cluster is running, which this host joins instead; ` +
		`to replace that cluster, stop all hosts, and run "conclave restore" on each`)
}

// reopenGrace is how long a restoring host keeps quiet about a peer that may be reopening its port.
const reopenGrace = 5 * time.Second

// peerMayBeReopening reports whether the host restores, and a peer has only just stopped responding. Hosts reopen their
// peer port between the steps of a restore, so that wait is not worth a message. Call it after each round of one wait.
// It keeps the time of the first such round in since.
func (c *Candidate) peerMayBeReopening(since *time.Time) bool {
	reopens := func(p start.Peer) bool {
		drops := p.Reach == start.Unresponsive || p.Reach == start.TLSRejected
		hasClosed := c.founding && p.Reach == start.ConnRefused // at an earlier step, it may never have started
		return drops || hasClosed
	}
	if !c.evidence.Settings.Restore || !slices.ContainsFunc(c.evidence.Peers, reopens) {
		*since = time.Time{}
		return false
	}

	*since = cmp.Or(*since, time.Now())
	return time.Since(*since) < reopenGrace
}
