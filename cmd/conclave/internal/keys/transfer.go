package keys

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/client/revert"
	"github.com/conclave-kv/conclave/internal/client/transfer"
)

// defaultRequestBytes is the default of a member's --max-request-bytes.
const defaultRequestBytes = 3 << 19

func formatFlag() cli.Flag {
	return &cli.StringFlag{Name: "format", Usage: "dir, json, yaml or env (default: by the file name, and json for -)"}
}

func exportCommand() *cli.Command {
	return &cli.Command{
		Name:        "export",
		Usage:       "Save a prefix as a directory, or a JSON, YAML or .env file",
		ArgsUsage:   "<prefix> <directory or file>",
		Description: "Reads one revision, and overwrites nothing. The file - is standard output. See docs/import-export.md.",
		Flags:       []cli.Flag{formatFlag(), &cli.Int64Flag{Name: "rev", Usage: "revision to export"}, session.AtFlag("time to export")},
		Action:      runExport,
	}
}

func importCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "Load a directory, or a JSON, YAML or .env file, into a prefix",
		ArgsUsage: "<prefix> <directory or file>",
		Description: "Shows the differences, asks for confirmation, writes the keys that differ, and prints how to undo that. " +
			"The file - is standard input. See docs/import-export.md.",
		Flags: append([]cli.Flag{
			formatFlag(),
			&cli.BoolFlag{Name: "prune", Usage: "delete the keys with the prefix that the source lacks"},
			&cli.StringFlag{Name: "leased-keys", Value: string(revert.SkipLeased), Usage: "for keys that have a lease: skip, or include, which writes them without it"},
			&cli.BoolFlag{Name: "values", Usage: "show the values even with --yes; --values=false always hides them"},
		}, planFlags()...),
		Action: runImport,
	}
}

// prefixAndLocation reads the arguments. It ends the prefix with a slash, so that /app does not include /apple.
func prefixAndLocation(c *cli.Context) (prefix string, l transfer.Location, err error) {
	if c.NArg() != 2 || c.Args().Get(1) == "" {
		return "", l, exit.Failf(exit.BadArgs, "%s takes a prefix and a directory or file, as in conclave %[1]s /config/ ./config", c.Command.Name)
	}
	if prefix = c.Args().First(); prefix != "" {
		prefix = strings.TrimSuffix(prefix, "/") + "/"
	}
	l, err = transfer.Locate(c.Args().Get(1), c.String("format"))
	return prefix, l, exit.With(exit.BadArgs, err)
}

func runExport(c *cli.Context) error {
	prefix, to, err := prefixAndLocation(c)
	if err != nil {
		return err
	}
	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		cluster, keys := &revert.Cluster{Client: cl, Timeout: s.CommandTimeout}, revert.Prefix(prefix)
		rev, err := cluster.Revision(c.Context, keys)
		if err != nil {
			return err
		}
		if chosen, err := s.Revision(); err != nil {
			return err
		} else if chosen > 0 {
			rev = chosen
		}
		set, err := transfer.Collect(prefix, cluster.Scan(c.Context, keys, rev))
		if err != nil {
			return fmt.Errorf("cannot export %q at revision %d: %w", prefix, rev, err)
		}
		if set.Leased > 0 {
			fmt.Fprintf(s.Stderr, "Warning: omitting the lease of %s; if you import such a key, it never expires\n", printing.Count(set.Leased, "key"))
		}
		if err := to.Write(set, c.App.Writer); err != nil {
			return fmt.Errorf("cannot export to %q: %w", to.Path, err)
		} else if to.Path == transfer.Stream {
			return nil
		}
		text := fmt.Sprintf("Exported %s of %q at revision %d to %q.\n", printing.Count(len(set.Values), "key"), prefix, rev, to.Path)
		return session.PrintResult(c, text, session.Fields{"exported": len(set.Values), "revision": rev, "path": to.Path, "format": to.Format})
	})
}

func runImport(c *cli.Context) error {
	prefix, from, err := prefixAndLocation(c)
	if err != nil {
		return err
	} else if prefix == "" && c.Bool("prune") {
		return exit.Failf(exit.BadArgs, "--prune requires a prefix; with an empty one, it would delete all other keys of the cluster")
	}
	j, err := newPlanJob(c, prefix, revert.Prefix(prefix))
	if err != nil {
		return err
	}
	set, err := from.Read(c.App.Reader)
	if err != nil {
		return fmt.Errorf("cannot import %q: %w", from.Path, err)
	}
	j.KeepOthers, j.values = !c.Bool("prune"), j.values || !c.IsSet("values") && !c.Bool("yes")
	j.resume = func() string {
		flags := []string{"--preview-rev", strconv.FormatInt(j.Preview, 10), "--preview-id", j.id, "--format", from.Format}
		if !j.KeepOthers {
			flags = append(flags, "--prune")
		}
		return j.commandLine("import", flags, prefix, from.Path)
	}
	j.Report = func(change revert.Change) error { // the server would refuse only after the keys before it are written
		if limit := cmp.Or(j.MaxSendBytes, defaultRequestBytes); change.Skipped == "" && change.Size() > limit {
			return fmt.Errorf("key %q needs more than %d bytes; raise --max-request-bytes on the members and for this command", change.Key, limit)
		}
		return j.list(change)
	}
	return j.run(c, func(ctx context.Context) (*revert.Plan, error) {
		plan, err := j.compare(ctx, set.Scan(prefix))
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(j.notes, "Importing into %q would create %d, change %d and delete %s.\n", prefix, plan.Created, plan.Changed, printing.Count(plan.Deleted, "key"))
		j.result["kept"] = plan.Kept
		if plan.Kept > 0 {
			fmt.Fprintf(j.notes, "Keeping %s that the source lacks; see --prune.\n", printing.Count(plan.Kept, "key"))
		}
		return plan, nil
	})
}
