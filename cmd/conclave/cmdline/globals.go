package cmdline

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	"google.golang.org/grpc/grpclog"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// exemptVariables have the prefix of a flag's variable, but belong to no flag: the API switch
// of old etcdctl, the arguments of watch, and the variables that lock sets for its command.
var exemptVariables = []string{
	"ETCDCTL_API", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END",
	"CONCLAVE_WATCH_KEY", "CONCLAVE_WATCH_RANGE_END", "CONCLAVE_FENCING_TOKEN",
}

// Globals returns the context that has the global flags, even if a command has flags with the
// same names.
func Globals(c *cli.Context) *cli.Context {
	return c.Lineage()[len(c.Lineage())-2] // the last one is urfave/cli's own
}

// Global returns the value of a global flag or of its variable, for a command that needs only
// this one.
func Global(c *cli.Context, name string) string {
	value := Globals(c).String(name)
	for _, prefix := range globals.Prefixes {
		if value == "" {
			value = os.Getenv(globals.Variable(prefix, name))
		}
	}
	return value
}

// ApplyEnvironment sets the global flags that were not given from the environment. A flag on
// the command line has precedence, and a line says so. With names, it sets only those flags.
func ApplyEnvironment(c *cli.Context, names ...string) error {
	root := Globals(c)
	for _, f := range c.App.Flags {
		name := f.Names()[0]
		if name == globals.Context {
			continue // its variable has lower precedence than the flag, so the two must remain distinct
		}
		if len(names) > 0 && !slices.Contains(names, name) {
			continue
		}

		alreadySet := root.IsSet(name)
		for _, prefix := range globals.Prefixes {
			key := globals.Variable(prefix, name)
			value := os.Getenv(key)
			if value == "" {
				continue
			}

			parsable, parseErr := canonical(c.App, f, value)
			if alreadySet && parseErr == nil && formatEnvValue(root.Value(name)) == parsable {
				continue // no conflict; an earlier call may have set the flag from this variable
			}
			if alreadySet {
				fmt.Fprintf(c.App.ErrWriter, "Warning: %s is set, but --%s on the command line takes precedence\n", key, name)
				continue
			}

			if parseErr != nil {
				return exit.Failf(exit.BadArgs, "invalid value %q for %s: %w", value, key, parseErr)
			}
			if d, _ := time.ParseDuration(parsable); key == "ETCDCTL_COMMAND_TIMEOUT" && d <= 0 { // not an error, because "etcdctl get" accepts such a value
				fmt.Fprintf(c.App.ErrWriter, "Warning: ignoring %s: it must be positive\n", key)
				continue
			}

			if err := root.Set(name, parsable); err != nil {
				return exit.Failf(exit.BadArgs, "invalid value %q for %s: %w", value, key, err)
			}
			if c.App.Metadata == nil {
				c.App.Metadata = map[string]any{}
			}
			c.App.Metadata[sourceKey+name] = key
			break // the first prefix is preferred
		}
	}
	return nil
}

// sourceKey, followed by the name of a flag, is the key of its variable in the application's metadata.
const sourceKey = "source of "

// Source returns the variable from which ApplyEnvironment has set a global flag, or "".
func Source(c *cli.Context, flag string) string {
	variable, _ := c.App.Metadata[sourceKey+flag].(string)
	return variable
}

// formatEnvValue formats a flag's value in the syntax of its environment variable.
func formatEnvValue(value any) string {
	if list, ok := value.(cli.StringSlice); ok {
		return strings.Join(list.Value(), ",")
	}
	return fmt.Sprint(value)
}

// UnknownVariables returns a warning for each variable that has the prefix of the global flags but
// belongs to none. Those of the server's flags may be set for a server on the same host.
func UnknownVariables(c *cli.Context) (out []string) {
	known := slices.Clone(exemptVariables)
	for _, f := range c.App.Flags {
		for _, prefix := range globals.Prefixes {
			known = append(known, globals.Variable(prefix, f.Names()[0]))
		}
	}

	for _, kv := range os.Environ() {
		key, _, _ := strings.Cut(kv, "=")
		if !slices.ContainsFunc(globals.Prefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
			continue
		}
		if !slices.Contains(known, key) && !isServerVariable(key) && !globals.ServiceVariable.MatchString(kv) {
			out = append(out, "unrecognized environment variable "+key+typed.DidYouMean(key, "", known))
		}
	}
	return out
}

func isServerVariable(key string) bool {
	return slices.ContainsFunc(settings.Taken(), func(flag string) bool { return key == globals.Variable("CONCLAVE_", flag) })
}

// debugLog guards grpc's logger, which must not be replaced while a connection is open.
var debugLog sync.Once

// SetClientLog enables grpc's verbose log if --debug is given. By default grpc logs only errors.
func SetClientLog(c *cli.Context) {
	if c.Bool("debug") {
		w := c.App.ErrWriter
		debugLog.Do(func() { grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(w, w, w, 4)) })
	}
}
