package keys

import (
	"fmt"
	"maps"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/client/transfer"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func formatFlag() cli.Flag {
	return &cli.StringFlag{Name: "format", Usage: "dir, json, yaml or env (default: by the file name, and json for -)"}
}

func locksFlag() cli.Flag {
	return &cli.BoolFlag{Name: "include-locks", Usage: "include the keys of locks and elections; once imported, they are held until you delete them"}
}

func leasedKeysFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "leased-keys", Value: string(revert.SkipLeased),
		Usage: "for keys that have a lease: skip, or include; an imported key has no lease, and never expires",
	}
}

// leasePolicy reads --leased-keys.
func leasePolicy(c *cli.Context) (revert.LeasePolicy, error) {
	policy := revert.LeasePolicy(c.String("leased-keys"))
	if !slices.Contains([]revert.LeasePolicy{revert.SkipLeased, revert.IncludeLeased, revert.DetachLeased}, policy) {
		return "", exit.Failf(exit.BadArgs, "invalid --leased-keys %q: use skip, include or detach", policy)
	}
	return policy, nil
}

func transferOptions(c *cli.Context, leases revert.LeasePolicy) transfer.Options {
	return transfer.Options{Locks: c.Bool("include-locks"), Leased: leases != revert.SkipLeased, Document: c.Int("document")}
}

func transferUsage(command string) error {
	return exit.Failf(exit.BadArgs, "%s takes a prefix and a directory or file, as in conclave %[1]s /config/ ./config", command)
}

// prefixAndLocation reads the arguments.
func prefixAndLocation(c *cli.Context) (prefix string, l transfer.Location, err error) {
	if prefix, err = selectionOf(c).Transfer(); err != nil {
		return "", l, err
	}
	if c.Args().Get(1) == "" {
		return "", l, transferUsage(c.Command.Name)
	}

	l, err = transfer.Locate(c.Args().Get(1), c.String("format"))
	return prefix, l, exit.With(exit.BadArgs, err)
}

// warnOmitted says what a set lacks, compared with the cluster or the file that it was read from.
func warnOmitted(c *cli.Context, set *transfer.Set) {
	if set.Locks > 0 {
		session.Warn(c, "omitting "+printing.Count(set.Locks, "key")+" of locks or elections, which nothing would release after an import; see --include-locks")
	}
	if set.Leased > 0 {
		session.Warn(c, "omitting "+printing.Count(set.Leased, "key")+" with a lease, which would never expire after an import; see --leased-keys")
	}
	if lines := slices.Sorted(maps.Keys(set.DroppedTags)); len(lines) > 0 { // the tag may be an unquoted password
		session.Warn(c, fmt.Sprintf("omitting the YAML tags on %s, starting at line %d; only what follows a tag is imported, which may be empty; "+
			"to keep a tag, quote the value", printing.Count(len(lines), "line"), lines[0]))
	}
	if set.Flagged > 0 {
		session.Warn(c, "omitting the Consul flags of "+printing.Count(set.Flagged, "key"))
	}
}
