package daemon

import (
	"fmt"
	"os"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// checkQuota logs a warning if the disk cannot hold a state as large as the quota. used is the
// current database size in bytes.
func (a *attempt) checkQuota(used int64) {
	path := a.host.Dir.StatePath()
	info, err := os.Stat(path)
	if err != nil {
		return
	}
	free, err := durable.Free(a.host.Dir.Path)
	if err != nil {
		return
	}
	if advice := quotaAdvice(a.host.Config.QuotaBackendBytes, used, doctor.LargestState(info.Size(), free)); advice != "" {
		a.log.Warn().Int64("free-bytes", free).Int64("used-bytes", used).Msgf("--data-dir %q: %s", a.host.Dir.Path, advice)
	}
}

// minSuggestedQuota is the lowest quota that a warning recommends, in bytes.
const minSuggestedQuota = 256 << 20

// quotaAdvice returns what to do about a quota above the largest state that the disk holds, "" if
// it is not above. It recommends no quota that the present state nearly fills, because writes
// would be refused soon.
func quotaAdvice(quota, used, capacity int64) string {
	if quota <= 0 || quota <= capacity {
		return ""
	}
	advice := fmt.Sprintf("the disk has space for a database of %d MiB, including the copy that defragmentation needs, but --quota-backend-bytes allows %d MiB: use a larger disk", capacity>>20, quota>>20)
	if capacity >= max(minSuggestedQuota, 2*used) {
		// The suggestion is rounded down to whole MiB.
		advice += fmt.Sprintf(", or set --quota-backend-bytes %d on all members", capacity>>20<<20)
	}
	return advice
}
