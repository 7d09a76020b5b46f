package session

import (
	"context"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// NoArgs rejects positional arguments.
func NoArgs(c *cli.Context) error {
	if c.NArg() > 0 {
		return exit.Failf(exit.BadArgs, "%s takes no arguments, got %q", c.Command.HelpName, c.Args().First())
	}
	return nil
}

// Serializable reads --consistency.
func Serializable(c *cli.Context) (bool, error) {
	switch s := c.String("consistency"); s {
	case "l", "": // snapshot get has no such flag
		return false, nil
	case "s":
		return true, nil
	default:
		return false, exit.Failf(exit.BadFeature, "unknown consistency flag %q", s)
	}
}

// WithoutArgs returns an action that rejects positional arguments.
func WithoutArgs(run cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := NoArgs(c); err != nil {
			return err
		}
		return run(c)
	}
}

// OutputPath makes a flag for an output path reject "-", which other flags take for standard output. If the flag
// has a default, it also rejects an empty path.
func OutputPath(f *cli.StringFlag) *cli.StringFlag {
	f.Action = func(_ *cli.Context, path string) error {
		switch {
		case path == "" && f.Value != "":
			return exit.Failf(exit.BadArgs, "--%s is empty: specify a path", f.Name)
		case path == "-":
			return exit.Failf(exit.BadArgs, "--%s -: this command cannot write to standard output; specify a path", f.Name)
		}
		return nil
	}
	return f
}

// Args returns an action that takes n positional arguments. usage is the error for another number.
func Args(n int, usage string, run cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() != n {
			return exit.Failf(exit.BadArgs, "%s", usage)
		}
		return run(c)
	}
}

// WithArgs is Args for a command that connects at once.
func WithArgs(n int, usage string, do func(context.Context, *Session, *clientv3.Client) error) cli.ActionFunc {
	return Args(n, usage, func(c *cli.Context) error { return WithClient(c, do) })
}
