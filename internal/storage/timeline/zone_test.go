package timeline

import (
	"go/build"
	"slices"
	"strings"
	"testing"
	"time"
)

// The expected times are those that GNU date prints.
func TestLoadZone(t *testing.T) {
	winter := time.Date(2026, 1, 15, 12, 0, 0, 0, time.UTC)
	summer := time.Date(2026, 7, 15, 12, 0, 0, 0, time.UTC)

	for tz, want := range map[string]string{
		"Asia/Tokyo":                   "21:00 JST, 21:00 JST",
		"JST-9":                        "21:00 JST, 21:00 JST",
		"<+0330>-3:30":                 "15:30 +0330, 15:30 +0330",
		"UTC+3":                        "09:00 UTC, 09:00 UTC",
		"CET-1CEST,M3.5.0,M10.5.0/3":   "13:00 CET, 14:00 CEST",
		"AEST-10AEDT,M10.1.0,M4.1.0/3": "23:00 AEDT, 22:00 AEST",
		"Asia/Tokio":                   "",
		"Etc/GMT+13":                   "",
		"/no/such/zone1":               "",
		"JST":                          "",
		"JST-25":                       "",
		"CET-1CEST":                    "",
		"CET-1CEST,M13.5.0,M10.5.0":    "",
	} {
		got := ""
		if zone, ok := loadZone(tz); ok {
			got = winter.In(zone).Format("15:04 MST, ") + summer.In(zone).Format("15:04 MST")
		}
		if got != want {
			t.Errorf("TZ=%s: got %q, want %q", tz, got, want)
		}
	}
}

// A host with zone files would hide the loss of this import from all other tests.
func TestZones_areEmbedded(t *testing.T) {
	if p, err := build.ImportDir(".", 0); err != nil || !slices.Contains(p.Imports, "time/tzdata") {
		t.Errorf("imports: %v, %v", p.Imports, err)
	}
}

func TestParse_localZoneNamedUTC(t *testing.T) {
	zone, _ := loadZone("UTC+3")
	now := berlin(t).In(zone)
	if got, err := Parse("Mon Oct 5 15:04:05 UTC 2026", now); err == nil || !strings.Contains(err.Error(), "2026-10-05T15:04:05-03:00 or 2026-10-05T15:04:05Z") {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := Parse(Format(now), now); err != nil || got.Unix() != now.Unix() {
		t.Errorf("%s became %v, %v", Format(now), got, err)
	}
}
