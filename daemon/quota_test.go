package daemon

import (
	"strings"
	"testing"
)

// The advice is always safe to follow: a recommended quota leaves space for writes.
func TestQuotaAdvice(t *testing.T) {
	const mib = 1 << 20

	for _, c := range []struct {
		name               string
		quota, used, holds int64
		want               string
		never              string
	}{
		{"fits", 2048 * mib, 100 * mib, 2048 * mib, "", "quota"},
		{"none", -1, 100 * mib, 10 * mib, "", "quota"},
		{"small disk", 2048 * mib, 100 * mib, 900 * mib, "or set --quota-backend-bytes 943718400 on all members", "\n"},
		{"nearly full", 2048 * mib, 600 * mib, 900 * mib, "use a larger disk", "or set"},
		{"tiny disk", 2048 * mib, 1 * mib, 100 * mib, "use a larger disk", "or set"},
	} {
		got := quotaAdvice(c.quota, c.used, c.holds)
		if !strings.Contains(got, c.want) || strings.Contains(got, c.never) || (c.want == "" && got != "") {
			t.Errorf("%s: %q", c.name, got)
		}
	}
}
