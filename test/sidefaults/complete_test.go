package sidefaults

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

func TestTable_hasEverySetting(t *testing.T) {
	for _, f := range settings.Flags() {
		hasRow := slices.ContainsFunc(table, func(r row) bool { return r.flag == f.Name })
		if takesText(f) && hasRow == slices.Contains(plainValues, f.Name) {
			t.Errorf("--%s must either have a row, if it names a file, directory, command or service, or be in plainValues", f.Name)
		}
	}

	for _, name := range plainValues {
		if !settings.Known(name) {
			t.Errorf("plainValues has the unknown flag --%s", name)
		}
	}
}

// takesText reports whether a flag's value may be anything but a boolean, a number or a duration.
func takesText(f settings.Flag) bool {
	_, notNumber := strconv.ParseInt(f.Default, 10, 64)
	_, notDuration := time.ParseDuration(f.Default)
	return !f.Boolean && notNumber != nil && notDuration != nil
}

func TestTable_isWellFormed(t *testing.T) {
	cells := map[string]bool{}
	for _, r := range table {
		outcomes := slices.DeleteFunc([]string{r.refuses, r.reports, r.logs, r.harmless}, func(s string) bool { return s == "" })
		if len(outcomes) != 1 || len(r.faults) == 0 || !settings.Known(r.flag) {
			t.Errorf("row %s needs a known flag, faults, and exactly one outcome", r.name())
		}

		for _, f := range r.faults {
			if cells[r.cellName(f)] {
				t.Errorf("cell %s is listed twice", r.cellName(f))
			}
			cells[r.cellName(f)] = true
		}
	}

	for _, name := range sample {
		if !cells[name] {
			t.Errorf("the sample has the unknown cell %s", name)
		}
	}
	t.Logf("%d rows, %d cells", len(table), len(cells))
}
