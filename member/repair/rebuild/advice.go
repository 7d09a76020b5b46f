package rebuild

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/conclave-kv/conclave/internal/storage/repairlog"
)

const adviceKeepDir = "Keep this data directory: it may hold the only copy of some writes."

// advice says how an operator recovers a member that cannot repair itself. No step destroys data, and
// each works only if the cluster has the data elsewhere.
func (s *Stage) advice() string {
	const restore = `restore the newest backup into a new data directory with "conclave snapshot restore" (see docs/restore.md); writes after that backup are lost`
	const keep = adviceKeepDir + " "
	if s.isOnlyMember() && s.logDamaged && s.logRepair.Synced != nil {
		return keep + "If the cluster has other members, start them and then this one. Otherwise " + s.RestoreAdvice
	}
	if s.isOnlyMember() {
		return keep + "If the cluster has other members, start them and then this one. Otherwise " + restore
	}
	return keep + "Start all other members. " +
		`If a majority of them is healthy, stop this member and run "conclave member readmit ` + hex(s.Self) + `" on the cluster. Only after that succeeds, run "conclave reset" on this host, ` +
		"and start with the flags that readmit prints. " +
		`If the quorum is permanently lost, run "conclave recover" on an intact member. If no member is intact, ` + restore
}

// refuse returns the error with which the member exits.
func (s *Stage) refuse(reason error) error {
	if errors.Is(reason, repairlog.ErrDisabled) {
		return fmt.Errorf("%w. This member cannot repair itself: %w. Restart it without that flag. %s", s.Cause, reason, adviceKeepDir)
	}
	return fmt.Errorf("%w. This member cannot repair itself: %w. %s", s.Cause, reason, s.advice())
}

func hex(id uint64) string { return strconv.FormatUint(id, 16) }
