package keys

import (
	"fmt"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/client/transfer"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func exportCommand() *cli.Command {
	return &cli.Command{
		Name:        "export",
		Usage:       "Save a prefix as a directory, or a JSON, YAML or .env file",
		ArgsUsage:   "<prefix> <directory or file>",
		Description: "Reads one revision, and overwrites nothing. The file - is standard output. See docs/import-export.md.",
		Flags:       []cli.Flag{formatFlag(), locksFlag(), leasedKeysFlag(), &cli.Int64Flag{Name: "rev", Usage: "revision to export"}, session.AtFlag("time to export")},
		Action:      runExport,
	}
}

func runExport(c *cli.Context) error {
	prefix, to, err := prefixAndLocation(c)
	if err != nil {
		return err
	}
	leases, err := leasePolicy(c)
	if err != nil {
		return err
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		cluster := &revert.Cluster{Client: cl, Timeout: s.CommandTimeout}
		keys := revert.Prefix(prefix)
		rev, err := cluster.Revision(c.Context, keys)
		if err != nil {
			return err
		}
		if chosen, err := s.Revision(); err != nil {
			return err
		} else if chosen > 0 {
			rev = chosen
		}

		set, err := transfer.Collect(prefix, cluster.Scan(c.Context, keys, rev), transferOptions(c, leases))
		if err != nil {
			return fmt.Errorf("cannot export %q at revision %d: %w", prefix, rev, err)
		}
		warnOmitted(c, set)

		if err := to.Write(set, c.App.Writer); err != nil {
			return fmt.Errorf("cannot export to %q: %w", to.Path, err)
		} else if to.Path == transfer.Stream {
			return nil
		}

		if to.IsMisnamed() && !c.IsSet("format") {
			session.Warn(c, fmt.Sprintf("%q is a directory, with one file per key; for a single file, use a name that ends with .json, .yaml or .env", to.Path))
		}
		text := fmt.Sprintf("Exported %s of %q at revision %d to %q.\n", printing.Count(len(set.Values), "key"), prefix, rev, to.Path)
		return session.PrintResult(c, text, session.Fields{"exported": len(set.Values), "revision": rev, "path": to.Path, "format": to.Format})
	})
}
