package timeline

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// berlin returns noon of the day after daylight saving time ended.
func berlin(tb testing.TB) time.Time {
	tb.Helper()
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		tb.Fatal(err)
	}
	return time.Date(2026, 10, 26, 12, 0, 0, 5e8, zone)
}

var valid = map[string]string{
	"now":                              "2026-10-26T12:00:00+01:00",
	"12:00":                            "2026-10-26T12:00:00+01:00",
	"10:42":                            "2026-10-26T10:42:00+01:00",
	" Today  9:05:07 ":                 "2026-10-26T09:05:07+01:00",
	"10:42 UTC":                        "2026-10-26T11:42:00+01:00",
	"yesterday 01:59:59":               "2026-10-25T01:59:59+02:00",
	"yesterday 03:00":                  "2026-10-25T03:00:00+01:00",
	"2026-03-29 03:00":                 "2026-03-29T03:00:00+02:00",
	"2026-07-01T10:42":                 "2026-07-01T10:42:00+02:00",
	"2026-10-25T02:30:00+02:00":        "2026-10-25T02:30:00+02:00",
	"2026-10-25 02:30:00 CET (+01:00)": "2026-10-25T02:30:00+01:00",
	"2026-01-31T10:42:00.999Z":         "2026-01-31T11:42:00+01:00",
	"2026-01-31 10:42 -0330":           "2026-01-31T15:12:00+01:00",
	"2 hours ago":                      "2026-10-26T10:00:00+01:00",
	"an hour ago":                      "2026-10-26T11:00:00+01:00",
	"1h30m ago":                        "2026-10-26T10:30:00+01:00",
	"1 min 5 seconds ago":              "2026-10-26T11:58:55+01:00",
	"2 days ago":                       "2026-10-24T13:00:00+02:00",
	"90m":                              "2026-10-26T10:30:00+01:00",
	"-1h":                              "2026-10-26T11:00:00+01:00",
	"2 hours":                          "2026-10-26T10:00:00+01:00",

	// date(1)
	"Mon Oct  5 15:04:05 CEST 2026":       "2026-10-05T15:04:05+02:00",
	"Mon Oct  5 03:04:05 PM UTC 2026":     "2026-10-05T17:04:05+02:00",
	"Mon 05 Oct 2026 12:04:05 AM CEST":    "2026-10-05T00:04:05+02:00",
	"Mon  5 Oct 15:04:05 GMT 2026":        "2026-10-05T17:04:05+02:00",
	"Mon Oct  5 15:04:05 +04 2026":        "2026-10-05T13:04:05+02:00",
	"Sun Oct 25 02:30:00 CEST 2026":       "2026-10-25T02:30:00+02:00",
	"Sun Oct 25 02:30:00 CET 2026":        "2026-10-25T02:30:00+01:00",
	"Mon, 05 Oct 2026 15:04:05 +0545":     "2026-10-05T11:19:05+02:00",
	"2026-10-05T15:04:05,123456789+02:00": "2026-10-05T15:04:05+02:00",
	"2026-10-05 15:04:05.123456789-03:00": "2026-10-05T20:04:05+02:00",

	// Logs, messages and names of backups
	`"2026-10-05T15:04:05.123456+0900",`: "2026-10-05T08:04:05+02:00",
	"Oct  5 15:04:05.123":                "2026-10-05T15:04:05+02:00",
	"2026-10-05T15:04:05Z (revision 12)": "2026-10-05T17:04:05+02:00",
	"2026-10-05 15:04:05 JST (+09:00).":  "2026-10-05T08:04:05+02:00",
	"20261005T150405Z":                   "2026-10-05T17:04:05+02:00",
}

func TestParse_valid(t *testing.T) {
	for text, want := range valid {
		if got, err := Parse(text, berlin(t)); err != nil || got.Format(time.RFC3339Nano) != want {
			t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
		}
	}
}

func TestParse_invalid(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "use a time such as",
		"42":                      "use a time such as",
		"2026-01-31":              "use a time such as",
		"0":                       "use a time such as",
		"+1h":                     "use a time such as",
		"1M":                      "use a time such as",
		"10h30":                   "use a time such as",
		"a 5 minutes ago":         "use a time such as",
		"10:42 2026":              "use a time such as",
		"13:42 pm":                "out of range",
		"Oct 27 10:00:00":         "in the future",
		"2026-07-01 10:42 CET":    "CET is neither UTC nor the local time zone",
		"10:42 EST":               "EST is neither UTC nor the local time zone",
		"10:42.5":                 "use a time such as",
		"2 months ago":            "use a time such as",
		"1 5 minutes ago":         "use a time such as",
		"-1h ago":                 "use a time such as",
		"24:00":                   "out of range",
		"2026-02-30 10:00":        "date is not valid",
		"10:42 +99:00":            "out of range",
		"12:00:01":                "in the future; the time is now 2026-10-26 12:00:00 CET (+01:00)",
		"100y ago":                "1970",
		"2026-03-29 02:30":        "skipped",
		"yesterday 02:30":         "specify 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00",
		"2026-10-25T02:00:00.000": "occurs twice",
	} {
		if got, err := Parse(text, berlin(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v, want %q", text, got, err, want)
		}
	}
}

func TestParse_logOfLastYear(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 5, 0, 0, time.UTC)
	if got, err := Parse("Dec 31 23:55:00.000", now); err != nil || now.Sub(got) != 10*time.Minute {
		t.Errorf("got %v, %v", got, err)
	}
}

// Hosts may reconcile only the times that Ago accepts. One that depends on the date is not among them.
func TestAgo_onlyDurations(t *testing.T) {
	for text, want := range map[string]bool{"now": true, "2 Hours AGO ": true, "2h": true, "": false, "10:41": false, "yesterday 10:41": false} {
		if _, got := Ago(text); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

// Parse never returns the future, and reads what Format prints.
func FuzzParse(tf *testing.F) {
	f := testfuzz.New(tf, 100)
	for _, seed := range []string{"yesterday 9:05", "1 hour 5 min ago", "2026-01-31T10:42:00.9+01:00", "10:42 UTC", "Mon Oct 5 03:04:05 PM CEST 2026", "Oct 5 15:04:05.1"} {
		f.Add(seed)
	}
	now := berlin(tf)
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := Parse(text, now)
		if err != nil {
			return
		}
		for _, printed := range []string{Format(parsed), Format(parsed.UTC())} {
			if reparsed, err := Parse(printed, now); err != nil || !reparsed.Equal(parsed) || parsed.After(now) {
				t.Errorf("%s became %v, %v", printed, reparsed, err)
			}
		}
	})
}

func TestRevision_outcomes(t *testing.T) {
	at := berlin(t)
	for outcome, want := range map[conclavepb.LookupOutcome]error{
		conclavepb.LookupOutcome_LOOKUP_OUTCOME_FOUND:        nil,
		conclavepb.LookupOutcome_LOOKUP_OUTCOME_TOO_EARLY:    ErrTooEarly,
		conclavepb.LookupOutcome_LOOKUP_OUTCOME_UNCERTAIN:    errUncertain,
		conclavepb.LookupOutcome_LOOKUP_OUTCOME_NOT_RECORDED: errNotRecorded,
	} {
		rev, err := Revision(at, &conclavepb.LookupResponse{Outcome: outcome, Revision: 7, EarliestTime: at.Unix() + 1})
		if !errors.Is(err, want) || (rev == 7) != (want == nil) {
			t.Errorf("%v: got %d, %v", outcome, rev, err)
		}
	}
}

func TestParsePeriod_datesAndTimes(t *testing.T) {
	zone, err := time.LoadLocation("America/Sao_Paulo")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2018, 12, 1, 12, 0, 0, 0, zone)

	for text, want := range map[string]string{
		"2018-12-01": "2018-12-01T00:00:00-02:00 24h0m0s",
		"yesterday":  "2018-11-30T00:00:00-02:00 24h0m0s",
		"2018-11-04": "2018-11-04T01:00:00-02:00 23h0m0s", // it had no midnight
		"2018-02-17": "2018-02-17T00:00:00-02:00 25h0m0s",
		"10:42":      "2018-12-01T10:42:00-02:00 1s",
		"2018-12-02": "invalid",
		"2018-02-30": "invalid",
		"":           "invalid",
	} {
		got := "invalid"
		if start, end, err := ParsePeriod(text, now); err == nil {
			got = start.Format(time.RFC3339) + " " + end.Sub(start).String()
		}
		if got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
