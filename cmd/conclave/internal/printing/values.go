package printing

import (
	"cmp"
	"fmt"
	"strconv"
	"time"
)

// ID formats a member or cluster ID as member list prints it and as commands accept it.
func ID(id uint64) string { return strconv.FormatUint(id, 16) }

// Time formats a time for JSON and piped output: RFC 3339 in UTC. The zero time is empty.
func Time(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

// Count formats a number with a noun that has a regular plural: "1 voter", "3 voters".
func Count[N int | int32 | int64 | uint32 | uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Span formats a duration for people, rounded to one unit: "5 minutes", "89 days".
func Span(d time.Duration) string {
	const day, year = 24 * time.Hour, 365 * 24 * time.Hour
	d = d.Abs()
	unit, name := time.Second, "second"
	switch {
	case d >= 2*year:
		unit, name = year, "year"
	case d >= 2*day:
		unit, name = day, "day"
	case d >= 2*time.Hour:
		unit, name = time.Hour, "hour"
	case d >= 2*time.Minute:
		unit, name = time.Minute, "minute"
	}
	return Count(int64(d.Round(unit)/unit), name)
}

// Relative formats a time for people: "in 89 days", "5 minutes ago". The zero time is empty.
func Relative(t, now time.Time) string {
	switch d := t.Sub(now); {
	case t.IsZero():
		return ""
	case d.Abs() < time.Second:
		return "now"
	case d < 0:
		return Span(d) + " ago"
	default:
		return "in " + Span(d)
	}
}

// Names maps member IDs to names.
type Names map[uint64]string

// Of returns a member's name, or its ID if the name is unknown.
func (n Names) Of(id uint64) string {
	return cmp.Or(n[id], ID(id))
}
