package notice

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/host/config"
)

// wantNote expects exactly one notice that contains text and is not a fault, or no notice if text is empty.
func wantNote(t *testing.T, name string, got []*Notice, text string) {
	t.Helper()
	if text == "" && len(got) == 0 {
		return
	}
	if text == "" || len(got) != 1 || got[0].Fault || !strings.Contains(got[0].Message, text) {
		t.Errorf("%s: got %v, want %q", name, got, text)
	}
}

func TestSize_notices(t *testing.T) {
	for name, c := range map[string]struct {
		size Size
		want string
	}{
		"no flag":                    {Size{Autopilot: true, Target: 3, Known: true}, ""},
		"no target yet":              {Size{Flag: 3, Autopilot: true}, ""},
		"unchanged":                  {Size{Flag: 3, Autopilot: true, Target: 3, Known: true}, ""},
		"changed":                    {Size{Flag: 3, Autopilot: true, Target: 1, Known: true}, "member resize 3"},
		"resized":                    {Size{Flag: 3, Autopilot: true, Target: 1, Founders: 1, Resized: true, Known: true}, ""},
		"changed in an old cluster":  {Size{Flag: 3, Autopilot: true, Target: 1, Founders: 1}, "member resize 3"},
		"resized in an old cluster":  {Size{Flag: 3, Autopilot: true, Target: 5, Founders: 3}, ""},
		"changed without autopilot":  {Size{Flag: 3, Voters: 1, Founders: 1}, "member add"},
		"grown without autopilot":    {Size{Flag: 3, Voters: 5, Founders: 3}, ""},
		"adjusted without autopilot": {Size{Flag: 5, Voters: 5, Founders: 3}, ""},
	} {
		wantNote(t, name, c.size.Notices(), c.want)
	}
}

func TestSettings_notes(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	for want, change := range map[string]func(*config.Config){
		"":                        func(*config.Config) {},
		"automatic repair":        func(c *config.Config) { c.AutoRepair = false },
		"--strict-reconfig-check": func(c *config.Config) { c.StrictReconfigCheck = false },
		"--audit-log":             func(c *config.Config) { c.AuditLog, c.AuditLevel = "-", "none" },
		"--bcrypt-cost":           func(c *config.Config) { c.BcryptCost = 99 },
		"--force-new-cluster":     func(c *config.Config) { c.ForceNewCluster = true },
		"encrypted backups":       func(c *config.Config) { c.RestoreFrom, c.BackupEncryptTo = missing, []string{"age1"} },
		"--restore-key-file is":   func(c *config.Config) { c.RestoreKeyFile = missing },
		"--login-key-token-file":  func(c *config.Config) { c.LoginKeyTokenFile = missing },
	} {
		c := config.NewConfig()
		change(&c)
		wantNote(t, want, append(Settings(c, false), NewFiles(t.Context(), c).Notices()...), want)
	}
}
