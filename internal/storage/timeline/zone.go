package timeline

import (
	"fmt"
	"os"
	"strings"
	"time"
	_ "time/tzdata" // container images have no zone files

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// posixZone matches how a TZ in POSIX form begins, which package time checks less strictly than the C library.
// Daylight saving time must have rules, because the default ones differ between systems.
var posixZone = lazy.Regexp(`^([A-Za-z]{3,}|<[-+\w]{3,}>)[-+]?([01]?\d|2[0-4])(:\d+){0,2}($|[A-Za-z<].*,)`)

// SetLocalZone sets time.Local to the zone of TZ if package time has not understood it, so that the process
// reads and prints times as date(1) does. Call it at the start of main.
func SetLocalZone() {
	if checkZone(time.Local) != nil {
		if zone, ok := loadZone(strings.TrimPrefix(os.Getenv("TZ"), ":")); ok {
			time.Local = zone
		}
	}
}

// loadZone loads a zone by its name or its POSIX form.
func loadZone(tz string) (*time.Location, bool) {
	// Package time may have looked for the name before the embedded zones were registered.
	if zone, err := time.LoadLocation(tz); err == nil {
		return zone, true
	}
	// The POSIX form is the footer of a zone file (RFC 8536). This file has no transitions and one
	// nameless zone, which applies only if the footer is invalid.
	file := "TZif" + strings.Repeat("\x00", 32) + "\x00\x00\x00\x01\x00\x00\x00\x01" + strings.Repeat("\x00", 7)
	zone, err := time.LoadLocationFromTZData(tz, []byte(file+"\n"+tz+"\n"))
	return zone, err == nil && posixZone().MatchString(tz) && zoneName(time.Unix(0, 0).In(zone)) != ""
}

// checkZone fails if zone is the UTC that package time silently uses in place of a TZ that it cannot load.
func checkZone(zone *time.Location) error {
	tz := strings.TrimPrefix(os.Getenv("TZ"), ":")
	if wantsUTC := tz == "" || tz == "UTC"; zone != time.Local || zone.String() != "UTC" || wantsUTC {
		return nil
	}
	return fmt.Errorf("TZ=%q is not a known time zone; set TZ to a name such as Asia/Tokyo, or add an offset such as +09:00 or UTC to the time", tz)
}

// zoneName returns the abbreviation of the zone at t, in lower case.
func zoneName(t time.Time) string {
	name, _ := t.Zone()
	return strings.ToLower(name)
}
