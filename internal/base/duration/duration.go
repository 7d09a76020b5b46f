package duration

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// The units that package time lacks. They have fixed lengths, regardless of the calendar.
const (
	Day  = 24 * time.Hour
	week = 7 * Day
	Year = 365 * Day
)

var (
	errSyntax = errors.New("must be a duration, such as 500ms, 5m or 30d")
	errRange  = errors.New("must be shorter than 292 years")

	partPattern     = lazy.Regexp(`(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h|d|w|y)`)
	durationPattern = lazy.Regexp(`^[-+]?(` + partPattern().String() + `)+$`)
	numberPattern   = lazy.Regexp(`^\d+(\.\d+)?$`)
	longUnits       = map[string]time.Duration{"d": Day, "w": week, "y": Year}
)

// Parse parses a duration such as 500ms, 5m, 30d or 1d12h. Its errors say what is expected, and do
// not repeat the text.
func Parse(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if numberPattern().MatchString(text) {
		return 0, fmt.Errorf("missing unit: use %ss, %[1]sm, %[1]sh or %[1]sd", text)
	}
	if !durationPattern().MatchString(text) {
		return 0, errSyntax
	}

	// time.ParseDuration has no days, weeks or years, so parse those as hours, and multiply.
	var sum time.Duration
	for _, match := range partPattern().FindAllStringSubmatch(text, -1) {
		stdText := match[0]
		factor := int64(1)
		if unit, long := longUnits[match[2]]; long {
			stdText = match[1] + "h"
			factor = int64(unit / time.Hour)
		}

		d, err := time.ParseDuration(stdText)
		if err != nil || int64(d) > int64(math.MaxInt64-sum)/factor {
			return 0, errRange
		}
		sum += d * time.Duration(factor)
	}

	if strings.HasPrefix(text, "-") {
		sum = -sum
	}
	return sum, nil
}

// Count parses a duration that is a whole, non-negative number of units, and returns that number.
func Count(text string, unit time.Duration) (n int64, ok bool) {
	d, err := Parse(text)
	return int64(d / unit), err == nil && d >= 0 && d%unit == 0
}

// Seconds parses a positive duration, and rounds it up to seconds.
func Seconds(text string) (n int64, ok bool) {
	d, err := Parse(text)
	return int64((d-1)/time.Second) + 1, err == nil && d > 0
}

// CountAdvice says what a setting accepts that is a number of milliseconds, seconds or years.
func CountAdvice(unit time.Duration) string {
	switch unit {
	case time.Millisecond:
		return "use a whole number of milliseconds, such as 100, 100ms or 1s"
	case Year:
		return "use a whole number of years, such as 2 or 2y"
	}
	return "use a whole number of seconds, such as 300, 300s or 5m"
}
