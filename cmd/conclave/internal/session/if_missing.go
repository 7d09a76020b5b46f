package session

import (
	"os"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// IfMissing is the name of IfMissingFlag.
const IfMissing = "if-missing"

// IfMissingFlag returns the flag of every command that creates a key, a certificate or a context. conflicts are
// the command's boolean flags that replace what exists.
func IfMissingFlag(conflicts ...string) cli.Flag {
	return &cli.BoolFlag{
		Name:  IfMissing,
		Usage: "keep what already exists if it is valid and matches the command, so that a script can be repeated",
		Action: func(c *cli.Context, set bool) error {
			for _, name := range conflicts {
				if set && c.Bool(name) {
					return exit.Failf(exit.BadArgs, "--%s cannot be used with --%s, which replaces what exists", IfMissing, name)
				}
			}
			return nil
		},
	}
}

// Keeps reports whether --if-missing is set and one of the files exists. The command must then check the
// files, and leave them as they are.
func Keeps(c *cli.Context, paths ...string) bool {
	for _, path := range paths {
		if _, err := os.Lstat(path); err == nil {
			return c.Bool(IfMissing)
		}
	}
	return false
}
