package session

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// ServerFlags lets a command accept the server's flags too, except those that are global
// flags already.
func ServerFlags() (out []cli.Flag) {
	global := []string{"version"}
	for _, flag := range globals.Flags() {
		global = append(global, flag.Names()...)
	}
	for _, name := range settings.Taken() {
		flag, ok := settings.Named(name)
		switch {
		case !ok || slices.Contains(global, name):
		case flag.Boolean:
			out = append(out, &cli.BoolFlag{Name: name, Usage: flag.Usage, Hidden: true})
		default:
			out = append(out, &cli.StringFlag{Name: name, Usage: flag.Usage, Hidden: true})
		}
	}
	return out
}

// GivenServerFlags returns the server's flags on the command line.
func GivenServerFlags(c *cli.Context) (flags []settings.Given) {
	for _, name := range settings.Taken() {
		if c.IsSet(name) {
			flags = append(flags, settings.Given{Name: name, Value: fmt.Sprint(c.Value(name))})
		}
	}
	return flags
}
