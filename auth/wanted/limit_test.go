package wanted

import (
	"slices"
	"testing"
)

func TestPlan_limits(t *testing.T) {
	s := newStore(t)
	const roles = "roles:\n- name: app\n"
	check := func(text string, prune bool, want ...string) {
		t.Helper()
		if got := applyFile(t, s, fileHeader+roles+text, prune); !slices.Equal(got, want) {
			t.Errorf("the steps are %q, want %q", got, want)
		}
	}

	check(`
limits:
- {user: ci, reads: 100, bytes: 10MiB}
- {role: app, writes: 20}
- {prefix: "", bytes: 1500000, report-only: true}
`, false,
		`add role "app"`, `limit user "ci": 100 reads, 10MiB of keys and values a second`,
		`limit each user with the role "app": 20 writes a second`, `limit all keys: 1500kB of keys and values a second, only reported`)

	check("limits:\n- {user: ci, reads: 100}\n", false,
		`limit user "ci": 100 reads a second, replacing user "ci": 100 reads, 10MiB of keys and values a second`)
	check("", true) // the file says nothing about limits
	check("limits:\n- {user: ci, reads: 100}\n", true, `remove the limit of all keys`, `remove the limit of each user with the role "app"`)
	check("limits: []\n", true, `remove the limit of user "ci"`)
}

func TestParseBytes(t *testing.T) {
	for text, want := range map[string]uint64{"1000": 1000, "500KiB": 500 << 10, "10 MiB": 10 << 20, "2GB": 2e9, "7B": 7, "3kB": 3000, "": 0, "MiB": 0, "-1": 0, "1.5MiB": 0, "99999999999GiB": 0} {
		if got, err := ParseBytes(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("%q is %d, %v", text, got, err)
		}
	}
}
