package join

import (
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/internal/host/start"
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
