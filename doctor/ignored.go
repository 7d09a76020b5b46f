package doctor

import (
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
)

// IgnoredSettings returns the result of the one check that needs the flags, variables and file as
// they were written, which only the command has. Mistakes are about ignored input that the user
// probably relies on. Notes are the other messages that the server would log about its settings.
func IgnoredSettings(mistakes, notes []string) Result {
	f := Finding{Note: strings.Join(notes, "\n")}
	for _, text := range mistakes {
		f.Add(health.SettingIgnored.Text(text))
	}

	r := Result{Check: "ignored-settings", Group: Lists}
	r.setFinding(f)
	return r
}
