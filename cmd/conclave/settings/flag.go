package settings

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/duration"
)

// Flag is one flag of the server form. Its value comes as text from the
// command line, the environment or the configuration file.
type Flag struct {
	Name, Group, Usage string
	// Default is the value if none is given, or describes what happens then. It is empty if
	// nothing happens.
	Default  string
	Boolean  bool
	duration bool              // a configuration file may specify it in nanoseconds
	number   bool              // a file may have a number in any of YAML's forms
	noop     bool              // it is accepted, but has no effect
	ignores  func(string) bool // reports whether a value changes nothing; may be nil
	set      func(*daemon.Config, string) error
}

// Known reports whether the server form knows the flag, even if only to refuse it.
func Known(name string) bool {
	_, ok := Named(name)
	return ok
}

// Named finds a flag: one that has an effect here, one of etcd's that changes nothing or is
// refused, one that etcd itself ignores, or one of earlier versions of etcd.
func Named(name string) (Flag, bool) {
	for _, flags := range [][]Flag{Flags(), noopFlags} {
		for i := range flags {
			if flags[i].Name == name {
				return flags[i], true
			}
		}
	}
	for _, r := range unsupportedFlags {
		if r.name == name {
			return r.flag(), true
		}
	}
	if slices.Contains(ignoredFlags, name) {
		return Flag{Name: name, Boolean: true, noop: true, set: func(*daemon.Config, string) error { return nil }}, true
	}
	return experimentalFlag(name)
}

// Names lists the flags that an error may suggest.
func Names() []string {
	var out []string
	for _, f := range Flags() {
		out = append(out, f.Name)
	}
	return out
}

// defaults returns the configuration of a member without any settings.
var defaults = sync.OnceValue(func() *daemon.Config {
	c := daemon.NewConfig().WithDefaults()
	return &c
})

// formatDefault formats a default as a flag value. It is empty for a setting that is off or unset.
func formatDefault(value any) string {
	switch v := value.(type) {
	case bool:
		if !v {
			return ""
		}
	case time.Duration:
		return shortDuration(v)
	case []string:
		return strings.Join(v, ",")
	}
	return fmt.Sprint(value)
}

// shortDuration omits trailing zero units: 5m for 5m0s.
func shortDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// withDefaultText describes what happens if the flag is not set.
func (f Flag) withDefaultText(description string) Flag {
	f.Default = description
	return f
}

// bind makes f set a field of daemon.Config, and takes the flag's default from that field.
func bind[T any](f Flag, field func(*daemon.Config) *T, parse func(string) (T, error)) Flag {
	f.Default = formatDefault(*field(defaults()))
	f.set = func(c *daemon.Config, s string) error {
		v, err := parse(s)
		if err == nil {
			*field(c) = v
		}
		return err
	}
	return f
}

func textFlag(name, usage string, field func(*daemon.Config) *string) Flag {
	return bind(Flag{Name: name, Usage: usage}, field, func(s string) (string, error) { return s, nil })
}

func boolFlag(name, usage string, field func(*daemon.Config) *bool) Flag {
	return bind(Flag{Name: name, Usage: usage, Boolean: true}, field, func(s string) (bool, error) {
		v, err := strconv.ParseBool(s)
		if err != nil {
			return false, errors.New("use true or false")
		}
		return v, nil
	})
}

func urlsFlag(name, usage string, field func(*daemon.Config) *daemon.URLs) Flag {
	return bind(Flag{Name: name, Usage: usage}, field, daemon.ParseURLs)
}

func listFlag(name, usage string, field func(*daemon.Config) *[]string) Flag {
	return bind(Flag{Name: name, Usage: usage}, field, func(s string) (out []string, _ error) {
		for v := range strings.SplitSeq(s, ",") {
			if v = strings.TrimSpace(v); v != "" && !slices.Contains(out, v) {
				out = append(out, v)
			}
		}
		return out, nil
	})
}

func durationFlag(name, usage string, field func(*daemon.Config) *time.Duration) Flag {
	return bind(Flag{Name: name, Usage: usage, duration: true}, field, duration.Parse)
}

// orDuration lets a flag whose value is a number of units also accept a duration.
func (f Flag) orDuration(unit time.Duration) Flag {
	setNumber := f.set
	f.set = func(c *daemon.Config, s string) error {
		if n, ok := duration.Count(s, unit); ok {
			s = strconv.FormatInt(n, 10)
		}
		if setNumber(c, s) != nil {
			return errors.New(duration.CountAdvice(unit))
		}
		return nil
	}
	return f
}

// orNegative lets a flag for an unsigned number ignore a negative one, which etcd accepts.
func (f Flag) orNegative() Flag {
	f.ignores = func(s string) bool {
		n, err := strconv.ParseInt(s, 0, 64)
		return err == nil && n < 0
	}
	return f
}

// milliFlag is a duration that may be written as a plain number of milliseconds.
func milliFlag(name, usage string, field func(*daemon.Config) *time.Duration) Flag {
	return Flag{Name: name, Usage: usage, Default: formatDefault(field(defaults()).Milliseconds()), number: true, set: func(c *daemon.Config, s string) error {
		n, err := strconv.ParseUint(s, 0, 32)
		if err != nil {
			return err
		}
		*field(c) = time.Duration(n) * time.Millisecond
		return nil
	}}.orDuration(time.Millisecond)
}

// number lists the types of the fields for numeric flags.
type number interface {
	~uint | ~uint32 | ~uint64 | ~int64
}

func numberFlag[T number](name, usage string, field func(*daemon.Config) *T) Flag {
	return bind(Flag{Name: name, Usage: usage, number: true}, field, parseNumber[T])
}

func parseNumber[T number](s string) (T, error) {
	var zero T
	if unsigned := zero-1 > zero; !unsigned { // int64 is the only signed one
		n, err := strconv.ParseInt(s, 0, 64)
		if err != nil {
			return 0, errors.New("use an integer")
		}
		return T(n), nil
	}
	n, err := strconv.ParseUint(s, 0, 64)
	if v := T(n); err == nil && uint64(v) == n {
		return v, nil
	}
	return 0, fmt.Errorf("use an integer from 0 to %d", uint64(zero-1))
}
