package timeline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/duration"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Examples lists the forms of a time, for help texts.
const Examples = "10:42, 'yesterday 23:00', '2 hours ago', '2026-01-31 10:42' or RFC 3339"

var (
	errSyntax = errors.New("use a time such as " + Examples)

	// surroundingText matches what surrounds a time in a log or a message.
	surroundingText = lazy.Regexp(`^"|( \(revision \d+\))?"?[.,;]?$`)
	unitWord        = lazy.Regexp(`(second|sec|minute|min|hour|hr|day|week)s?`)
	article         = lazy.Regexp(`^an? `)
	// ambiguousDuration matches a sign, or a number without a unit.
	ambiguousDuration = lazy.Regexp(`[-+]|[\d.]( [\d.]|$)`)
	// monthsPattern matches a unit that is months in systemd, and would be minutes in lower case.
	monthsPattern = lazy.Regexp(`^\W*\d+ ?M\b`)

	// timePattern matches a time of day and its optional parts, in lower case.
	timePattern = lazy.Regexp(`^(?:([^:]+)[ t])?` + // date
		`(\d\d?:\d\d)(?:(:\d\d)(?:[.,]\d+)?)?(?: ?([ap]m)\b)?` + // hour and minute, second, AM or PM
		` ?([a-z]+|[-+]\d\d(?::?\d\d)?|\S+ \([-+]\d\d:\d\d\))?` + // abbreviation, offset, or both as Format prints them
		`( \d{4})?$`) // the year, where date(1) prints it
	offsetPattern = lazy.Regexp(`([-+]\d\d):?(\d\d)?\)?$`)
)

// Parse parses a time in the past, and returns it in whole seconds, in the location of now. A time without a
// zone is in that location, and one without a date is today. Parse rejects a time that is ambiguous, or that
// a change to daylight saving time skips. Its errors quote the text.
func Parse(text string, now time.Time) (time.Time, error) {
	t, err := parse(text, now)
	if err := cmp.Or(err, checkPast(t, now)); err != nil {
		return time.Time{}, fmt.Errorf("invalid time %q: %w", text, err)
	}
	return time.Unix(t.Unix(), 0).In(now.Location()), nil
}

// ParsePeriod is Parse for the bounds of a search. A time stands for one second, and a date for that whole day
// in the location of now. The period excludes end.
func ParsePeriod(text string, now time.Time) (start, end time.Time, err error) {
	date := normalize(text)
	day, err := parseDate(date, now)
	if err != nil || date == "" {
		start, err = Parse(text, now)
		return start, start.Add(time.Second), err
	}

	zone := now.Location()
	start = startOfDay(day, zone)
	if err := cmp.Or(checkZone(zone), checkPast(start, now)); err != nil {
		return time.Time{}, time.Time{}, fmt.Errorf("invalid date %q: %w", text, err)
	}
	return start, startOfDay(day.AddDate(0, 0, 1), zone), nil
}

// startOfDay returns when a day of parseDate begins in a zone.
func startOfDay(day time.Time, zone *time.Location) time.Time {
	if midnights := matchingInstants(day, zone); len(midnights) > 0 {
		return midnights[0]
	}

	_, change := day.Add(-duration.Day).In(zone).ZoneBounds() // daylight saving time has skipped midnight
	return change
}

func checkPast(t, now time.Time) error {
	switch {
	case t.Unix() > now.Unix():
		return fmt.Errorf("it is in the future; the time is now %s", Format(now))
	case t.Unix() <= 0:
		return errors.New("it is not after 1970-01-01")
	}
	return nil
}

// Format prints a time with its zone, in a form that Parse accepts.
func Format(t time.Time) string {
	if name, seconds := t.Zone(); name == "UTC" && seconds == 0 {
		return t.Format(time.DateTime + " UTC")
	}
	return t.Format(time.DateTime + " MST (-07:00)")
}

// Ago returns how long before now a time is, if it is specified that way, as "2 hours ago", "-2h" and "2h" are.
func Ago(text string) (d time.Duration, relative bool) {
	if normalize(text) == "now" {
		return 0, true
	}

	length, ok := strings.CutSuffix(normalize(text), " ago")
	if !ok {
		length = strings.TrimPrefix(length, "-")
	}
	// Shorten the units to their first letter: "an hour" becomes "1 h".
	length = unitWord().ReplaceAllStringFunc(article().ReplaceAllString(length, "1 "), func(word string) string { return word[:1] })
	d, err := duration.Parse(strings.ReplaceAll(length, " ", ""))
	return d, err == nil && !ambiguousDuration().MatchString(length) && !monthsPattern().MatchString(text)
}

func normalize(text string) string {
	return surroundingText().ReplaceAllString(strings.ToLower(strings.Join(strings.Fields(text), " ")), "")
}

func parse(text string, now time.Time) (time.Time, error) {
	if d, ok := Ago(text); ok {
		return now.Add(-d), nil
	}
	text = normalize(text)
	if t, err := time.Parse("20060102t150405z", text); err == nil { // in the name of a backup
		return t, nil
	}

	m := timePattern().FindStringSubmatch(text)
	if m == nil {
		return now, errSyntax
	}
	date := m[1] + m[6]
	clock := m[2] + (m[3] + ":00")[:3] // the seconds default to :00
	meridiem := m[4]
	zoneText := m[5]

	zone, err := fixedZone(zoneText)
	if err != nil {
		return now, err
	}
	local := now.Location()
	if zone != nil {
		now = now.In(zone)
	} else if err := checkZone(local); err != nil {
		return now, err
	}

	day, err := parseDate(date, now)
	if err != nil {
		return now, err
	}
	layout := time.DateTime
	if meridiem != "" {
		layout = time.DateOnly + " 3:04:05pm"
	}
	wall, err := time.Parse(layout, day.Format(time.DateOnly)+" "+clock+meridiem)
	if err != nil {
		return now, errors.New("the time of day is out of range")
	}

	candidates := slices.DeleteFunc(matchingInstants(wall, local), func(t time.Time) bool { return zoneText != "" && zoneText != zoneName(t) })
	if zone != nil { // With TZ=UTC+3, date(1) also calls the local zone UTC.
		candidates = slices.CompactFunc(append(candidates, matchingInstants(wall, zone)...), time.Time.Equal)
	}
	switch {
	case len(candidates) == 1:
		return candidates[0], nil
	case len(candidates) > 1:
		return now, fmt.Errorf("it occurs twice in this time zone; specify %s or %s", candidates[0].Format(time.RFC3339), candidates[1].Format(time.RFC3339))
	case zoneText != "":
		return now, fmt.Errorf("%s is neither UTC nor the local time zone at that time; replace it with its offset, such as +09:00", strings.ToUpper(zoneText))
	}
	return now, errors.New("the change to daylight saving time skipped it in this time zone; specify an earlier or later time")
}

// fixedZone returns the zone for UTC or an offset. It returns nil for other abbreviations, which are not unique.
func fixedZone(name string) (*time.Location, error) {
	if name == "z" || name == "utc" || name == "gmt" {
		return time.UTC, nil
	}
	o := offsetPattern().FindStringSubmatch(name)
	if o == nil {
		return nil, nil
	}
	t, err := time.Parse("-0700", (o[1] + o[2] + "00")[:5]) // the minutes default to 00
	if err != nil {
		return nil, errors.New("the offset from UTC is out of range")
	}
	_, seconds := t.Zone()
	return time.FixedZone("", seconds), nil
}

// parseDate returns the start of a day in UTC. A date without a year is within six months of now.
func parseDate(text string, now time.Time) (time.Time, error) {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, time.UTC)
	switch text {
	case "", "today":
		return today, nil
	case "yesterday":
		return today.AddDate(0, 0, -1), nil
	}

	if day, err := time.Parse("Jan 2", text); err == nil {
		// The division yields -1, 0 or 1: a month that is seven or more away belongs to the adjacent year.
		text += fmt.Sprint(" ", today.Year()+int(today.Month()-day.Month())/7)
	}
	for _, layout := range []string{time.DateOnly, "Jan 2 2006", "Mon Jan 2 2006", "Mon 2 Jan 2006", "Mon, 2 Jan 2006"} {
		if day, err := time.Parse(layout, text); err == nil {
			return day, nil
		}
	}
	return today, fmt.Errorf("the date is not valid; %w", errSyntax)
}

// matchingInstants returns the times at which the clocks of a zone show what wall shows in UTC.
func matchingInstants(wall time.Time, zone *time.Location) (found []time.Time) {
	// Try the UTC offsets of the adjacent days too, because the offset may change around that time.
	for _, shift := range []time.Duration{-duration.Day, 0, duration.Day} {
		_, seconds := wall.Add(shift).In(zone).Zone()
		t := wall.Add(-time.Duration(seconds) * time.Second).In(zone)
		if _, actual := t.Zone(); actual == seconds {
			found = append(found, t)
		}
	}
	return slices.CompactFunc(found, time.Time.Equal)
}
