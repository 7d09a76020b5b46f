package duration

import (
	"strings"
	"testing"
	"time"
)

func TestParse_units(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "500ms": 500 * time.Millisecond, "5m": 5 * time.Minute, "30d": 720 * time.Hour, "1d12h": 36 * time.Hour,
		"1.5d": 36 * time.Hour, "2w": 336 * time.Hour, "1y": 8760 * time.Hour, "-1d1ms": -Day - time.Millisecond, "292y": 292 * Year,
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("Parse(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}

func TestParse_errors(t *testing.T) {
	for text, want := range map[string]string{
		"": "must be a duration", "d": "must be a duration", "1d2": "must be a duration", "1d-2h": "must be a duration", "1M": "must be a duration",
		"90": "90d", "293y": "292 years", "200y200y": "292 years", "99999999999999999999h": "292 years",
	} {
		if got, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, %v; want an error with %q", text, got, err, want)
		}
	}
}

func TestCount_onlyWholeUnits(t *testing.T) {
	for text, want := range map[string]int64{"5m": 300, "0s": 0, "1500ms": -1, "-1s": -1, "x": -1} {
		if got, ok := Count(text, time.Second); ok != (want >= 0) || (ok && got != want) {
			t.Errorf("Count(%q) = %d, %v; want %d", text, got, ok, want)
		}
	}
}

func TestSeconds_roundsUp(t *testing.T) {
	for text, want := range map[string]int64{"5m": 300, "1ms": 1, "1500ms": 2, "0s": 0, "-1s": 0, "x": 0} {
		if got, ok := Seconds(text); ok != (want > 0) || (ok && got != want) {
			t.Errorf("Seconds(%q) = %d, %v; want %d", text, got, ok, want)
		}
	}
}
