package backup

import (
	"testing"
	"time"
)

// simulateRetention takes a backup each hour, and applies retention after each.
func simulateRetention(keep Keep, list []Stored, from time.Time, hours int, every time.Duration) []Stored {
	for i := range hours {
		now := from.Add(time.Duration(i) * time.Hour)
		list = append(list, Stored{Name: Name{Time: now, Revision: int64(len(list))}, Size: 1})
		expired := map[Name]bool{}
		for _, b := range keep.expired(list, now, every) {
			expired[b.Name] = true
		}
		var kept []Stored
		for _, b := range list {
			if !expired[b.Name] {
				kept = append(kept, b)
			}
		}
		list = kept
	}
	return list
}

func times(list []Stored) map[string]bool {
	out := map[string]bool{}
	for _, b := range list {
		out[b.Time.Format("2006-01-02 15")] = true
	}
	return out
}

// After three months of hourly backups, retention keeps all of the last day, and the last one of each
// recent day and week.
func TestKeep_daysAndWeeks(t *testing.T) {
	t.Parallel()
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	// The interval is two hours, so that the last day's backups are kept for their age, not their count.
	list := simulateRetention(Keep{Days: 7, Weeks: 4}, nil, begin, 90*24+13, 2*time.Hour) // to Wednesday, April 1, 12:00
	kept := times(list)

	want := []string{"2026-03-26 23", "2026-03-27 23", "2026-03-28 23", "2026-03-29 23", "2026-03-30 23", "2026-03-22 23", "2026-03-15 23"}
	for i := range 25 {
		want = append(want, time.Date(2026, 4, 1, 12-i, 0, 0, 0, time.UTC).Format("2006-01-02 15"))
	}

	for _, at := range want {
		if !kept[at] {
			t.Errorf("%s is not kept", at)
		}
	}
	if len(kept) != len(want) {
		t.Errorf("kept %d backups, want %d: %v", len(kept), len(want), kept)
	}

	if all := simulateRetention(Keep{All: true}, nil, begin, 1000, time.Hour); len(all) != 1000 {
		t.Errorf("the policy to keep all backups kept only %d", len(all))
	}
}

// A clock that is a year ahead or behind for some hours does not cause good backups to be deleted.
func TestKeep_clockJumps(t *testing.T) {
	keep := Keep{Days: 7, Weeks: 4}
	at := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	before := simulateRetention(keep, nil, at.Add(-60*day), 60*24, time.Hour)

	for name, jump := range map[string]time.Duration{"ahead": 365 * day, "behind": -365 * day} {
		var list []Stored
		list = append(list, before...)
		after := times(simulateRetention(keep, list, at.Add(jump), 5, time.Hour))

		lost := 0
		for _, b := range before {
			if !after[b.Time.Format("2006-01-02 15")] {
				lost++
			}
		}
		// Allow the five deletions that a correct clock would cause, plus one daily and one weekly backup.
		if lost > 5+2 {
			t.Errorf("%s: %d of %d backups were removed", name, lost, len(before))
		}
	}
}

func TestParseKeep_forms(t *testing.T) {
	for text, want := range map[string]Keep{"7d,4w": {Days: 7, Weeks: 4}, "1w": {Weeks: 1}, " 30d": {Days: 30}, "all": {All: true}} {
		if got, err := ParseKeep(text); err != nil || got != want {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "7", "d", "7dd", "7x", "0d", "-1d", "7d,8d", "7d,", "99999d", "7wd", "d7"} {
		if got, err := ParseKeep(text); err == nil {
			t.Errorf("%q is taken: %+v", text, got)
		}
	}
}

// Only names that String produces are parsed, so that no other file is ever deleted.
func TestParseName_foreign(t *testing.T) {
	n := Name{Cluster: 0xabc, Member: 1, Time: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Revision: 12, Encrypted: true}
	if got, ok := ParseName(n.String()); !ok || got != n {
		t.Errorf("%s: %+v, %v", n, got, ok)
	}
	for _, text := range []string{
		"", "backup.db", "conclave-2026-01-02T030405Z.db", "../" + n.String(), n.String() + ".part", n.String() + ".age",
		"conclave-0000000000000abc-20261302T030405Z-r12-0000000000000001.db", "conclave-0000000000000abc-20260102T030405Z-r012-0000000000000001.db",
		"conclave-0000000000000abc-20260102T030405Z-r9999999999999999999-0000000000000001.db",
	} {
		if got, ok := ParseName(text); ok {
			t.Errorf("%q was parsed as %v", text, got)
		}
	}
}
