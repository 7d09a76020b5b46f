package cmdline

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/duration"
)

// CountFlag is a flag whose value is a number of seconds or years. It also accepts a duration.
type CountFlag struct {
	*cli.UintFlag
	Unit time.Duration
}

// canonical returns a flag's value in a form that urfave/cli parses. Its error says what the flag
// expects.
func canonical(app *cli.App, f cli.Flag, value string) (string, error) {
	var err error
	advice := "must be an integer"
	switch f := f.(type) {
	case *cli.BoolFlag:
		_, err = strconv.ParseBool(value)
		advice = "must be true or false"
	case *cli.DurationFlag:
		return canonicalDuration(app, value)
	case *cli.StringSliceFlag:
		if f.Name == "endpoints" {
			return canonicalEndpoints(value), nil
		}
	case CountFlag:
		if n, ok := duration.Count(value, f.Unit); ok {
			return strconv.FormatInt(n, 10), nil
		}
		_, err = strconv.ParseInt(value, 0, 64)
		advice = duration.CountAdvice(f.Unit)
		if strings.HasPrefix(value, "-") {
			return "", errors.New(advice)
		}
	case *cli.IntFlag, *cli.Int64Flag:
		_, err = strconv.ParseInt(value, 0, 64)
	case *cli.UintFlag, *cli.Uint64Flag:
		_, err = strconv.ParseUint(value, 0, 64)
		advice = "must be a non-negative integer"
	}

	switch {
	case err == nil:
		return value, nil
	case errors.Is(err, strconv.ErrRange):
		advice = "must fit in 64 bits"
	}
	return "", errors.New(advice)
}

// canonicalEndpoints removes the quotes, line breaks and empty items of a list that a script has built.
// A list without any endpoint becomes the empty endpoint, which is refused, and never the default.
func canonicalEndpoints(list string) string {
	var endpoints []string
	for item := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' || r == '\n' }) {
		if item = strings.Trim(strings.TrimSpace(item), `"`); item != "" {
			endpoints = append(endpoints, item)
		}
	}
	return strings.Join(endpoints, ",")
}

func canonicalDuration(app *cli.App, value string) (string, error) {
	if d, err := time.ParseDuration(value); err == nil {
		return d.String(), nil
	}
	if Strict(app) {
		return "", errors.New("must be a duration with a unit, such as 500ms, 5s or 2h")
	}
	d, err := duration.Parse(value)
	return d.String(), err
}

// Strict reports whether the program runs as one of etcd's client tools, and so accepts only the
// input that they do.
func Strict(app *cli.App) bool { return !Serves(app.Name) }

// -o and --output are other names of --write-out, as in kubectl, unless a command has such a flag
// of its own.
const (
	outputFlag   = "output"
	writeOutFlag = "write-out"
)

var outputFormats = []string{"fields", "json", "protobuf", "simple", "table"}

// meansWriteOut reports whether a flag stands for --write-out in the command so far.
func (l *Line) meansWriteOut(name string) bool {
	return name == outputFlag && l.App.Name == Conclave && len(l.Words) > 0 && l.owner(name) < 0
}

// resolveOutput renames -o. It checks the value, because other tools use -o for an output file.
func (l *Line) resolveOutput() error {
	for i, f := range l.Flags {
		if !l.meansWriteOut(f.Name) {
			continue
		}
		l.Flags[i].Name = writeOutFlag
		if l.Help || slices.Contains(outputFormats, f.Value) {
			continue
		}
		hint := ""
		if l.owner("out") >= 0 {
			hint = "; to choose where files are written, use --out"
		}
		return exit.Failf(exit.BadFeature, "invalid value %q for -o: the output formats are %s%s", f.Value, strings.Join(outputFormats, ", "), hint)
	}
	return nil
}
