package daemon

import (
	"fmt"
	"strings"
	"time"
)

// restoreSettings describes the settings that all hosts of a restore must share.
func (r *restorer) restoreSettings() string {
	c := r.host.Config
	text := fmt.Sprintf("cluster ID %x, --restore-incarnation %q, --restore-cas %q and --restore-to %q", r.host.ID.ClusterID, c.RestoreIncarnation, c.RestoreCAs, c.RestoreTo)
	if _, err := time.Parse(time.RFC3339, c.RestoreTo); err != nil && c.RestoreTo != "" && !strings.HasSuffix(c.RestoreTo, "ago") {
		text += " in time zone " + r.host.Now().Format("-07:00")
	}
	return text
}
