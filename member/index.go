package member

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// saveIndexes saves the key index, so that the next start reads less of a large state file, and verifies the
// pages that this start skipped. It runs at half speed. A damaged page ends the process, as it does at a
// start.
func (m *Member) saveIndexes() {
	for wait.For(m.ctx, 5*time.Second) {
		err := m.machine.CheckPages(wait.HalfSpeed(m.ctx))
		if err == nil && m.machine.IndexDue() && !m.committer.lowSpace() {
			err = m.machine.SaveIndex(rand.Uint64(), wait.HalfSpeed(m.ctx))
		}
		if errors.Is(err, fsm.ErrCorrupt) {
			m.cfg.Fatal(err)
			return
		} else if err != nil && m.ctx.Err() == nil {
			m.cfg.Log.Warn().Err(err).Msg("failed to save the key index; the next start will take longer")
		}
	}
}
