package commands

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/mirror"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

const makeMirrorDescription = `Copies all keys from --endpoints to <destination>, and then each change, until it is
stopped. Every 30 seconds it prints the number of keys written and deleted. It retries
while a cluster is unavailable, and rescans the source if that was compacted in the
meantime. Leases are not copied: a key is deleted when the source deletes it.

On exit it prints the --rev value to resume from. Without --rev, keys that were deleted
between two runs remain at the destination, unless you set --prune.

It exits if the source was restored or replaced; with --state-file, it also detects
that between two runs. Within one cluster, the two prefixes must not overlap. If the
destination has authentication enabled, --dest-user needs read and write permission.`

var mirrorDest = remote{name: "destination", flagPrefix: "dest-"}

func makeMirrorCommand() *cli.Command {
	return &cli.Command{
		Name:        "make-mirror",
		Usage:       "Mirror keys to another cluster continuously",
		ArgsUsage:   "<destination>",
		Description: makeMirrorDescription,
		Flags: append(mirrorDest.flags(),
			&cli.StringFlag{Name: "dest-password", Usage: "password for the destination; --dest-user is then only the username"},
			&cli.StringFlag{Name: "prefix", Usage: "mirror only the keys with this prefix"},
			&cli.StringFlag{Name: "dest-prefix", Usage: "replace --prefix with this prefix at the destination"},
			&cli.BoolFlag{Name: "no-dest-prefix", Usage: "remove --prefix from the keys at the destination"},
			&cli.Int64Flag{Name: "rev", Usage: "revision to start mirroring from"},
			session.AtFlag("start with the first change after this time"),
			&cli.BoolFlag{Name: "prune", Usage: "delete keys under the destination prefix that the source does not have"},
			&cli.StringFlag{Name: "state-file", Usage: "file that records the source's identity and revision, so that the next run rejects a restored or replaced source"},
			&cli.UintFlag{Name: "max-txn-ops", Value: 128, Usage: "maximum number of operations in a transaction at the destination"},
		),
		Action: runMakeMirror,
	}
}

func runMakeMirror(c *cli.Context) error {
	prefix := c.String("prefix")
	destPrefix := c.String("dest-prefix")
	hasEmptyFlag := (c.IsSet("prefix") && prefix == "") || (c.IsSet("dest-prefix") && destPrefix == "")
	switch {
	case c.NArg() != 1 || c.Args().First() == "":
		return exit.Failf(exit.BadArgs, "make-mirror takes one destination argument")
	case c.Bool("no-dest-prefix") && destPrefix != "":
		return exit.Failf(exit.BadArgs, "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
	case c.Bool("prune") && hasEmptyFlag:
		return exit.Failf(exit.BadArgs, "--prefix or --dest-prefix is empty, so --prune could delete unrelated keys: check for an unset variable, or omit the empty flag")
	case c.Int64("rev") < 0:
		return exit.Failf(exit.BadArgs, "invalid --rev %d: specify the first revision to mirror, or omit the flag to copy all keys", c.Int64("rev"))
	case c.String("dest-password") != "" && c.String("dest-user") == "":
		return exit.Failf(exit.BadArgs, "--dest-password has no effect without --dest-user: specify the user")
	case !c.Bool("no-dest-prefix") && destPrefix == "":
		destPrefix = prefix
	}

	s, err := session.New(c)
	if err != nil {
		return err
	}

	o := mirror.Options{
		Source: s.Options, Prefix: prefix, DestPrefix: destPrefix, Prune: c.Bool("prune"),
		StateFile: c.String("state-file"), MaxTxnOps: int(c.Uint("max-txn-ops")), Stderr: c.App.ErrWriter,
		Count: func(n int64) { _ = session.PrintTextOrJSON(c, fmt.Sprintln(n), session.Fields{"writes": n}) }, // the output stream records a failure
	}
	if o.Dest, err = mirrorDest.options(s); err != nil {
		return err
	}
	if o.Dest.Auth, err = mirrorDest.login(c, "Destination Password: ", "dest-password"); err != nil {
		return err
	}

	if o.Revision, err = s.Revision(); err != nil {
		return err
	}
	if c.IsSet("at") {
		o.Revision++ // start with the first change after that time
	}

	return untilStopped(c, func(ctx context.Context) error { return mirror.Run(ctx, o) })
}
