package snapshot

import (
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/member/offline"
)

// HashKVCommand is a subcommand of snapshot, and a command of its own in etcdutl.
func HashKVCommand() *cli.Command {
	return &cli.Command{
		Name:      "hashkv",
		Usage:     "Print the KV history hash of a snapshot",
		ArgsUsage: "<filename>",
		Description: "Prints the hash, hash revision and compact revision. A member with the same keys returns the same hash for endpoint\n" +
			"hashkv --rev with that revision. The file is verified first, and is not modified.",
		Flags:  append(snapshotFlags(), &cli.Int64Flag{Name: "rev", Usage: "maximum revision to hash (default: latest revision)"}, session.AtFlag("time up to which to hash")),
		Action: runSnapshotHashKV,
	}
}

func runSnapshotHashKV(c *cli.Context) error {
	switch {
	case c.NArg() != 1:
		return exit.Failf(exit.Failed, "hashkv takes one file name, got %d", c.NArg())
	case c.Int64("rev") < 0:
		return exit.Failf(exit.BadArgs, "--rev %d is not a valid revision: specify one that the snapshot contains, or omit it for the latest", c.Int64("rev"))
	}
	at, err := session.At(c)
	if err != nil {
		return err
	}

	s, err := session.NewLocal(c)
	if err != nil {
		return err
	}
	path, done, err := snapshotAt(c, c.Args().First(), at)
	if err != nil {
		return err
	}
	defer done()

	rev := c.Int64("rev")
	if !at.IsZero() {
		file, err := offline.OpenSnapshotFile(path)
		if err != nil {
			return err
		}
		defer file.Close() //nolint:errcheck // read-only
		if rev, err = s.RevisionAt(c.Context, fileTimeline(file), at); err != nil {
			return err
		}
	}

	h, err := offline.HashSnapshot(path, rev)
	if err != nil {
		return err
	}
	return s.Print.SnapshotHashKV(printing.SnapshotHashKV{Hash: h.Sum, HashRevision: h.Revision, CompactRevision: h.CompactRev})
}
