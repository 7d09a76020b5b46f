package snapshot

import (
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/member/offline"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{snapshotCommand()}
}

func snapshotCommand() *cli.Command {
	return &cli.Command{
		Name:  "snapshot",
		Usage: "Save, inspect and restore snapshots",
		Subcommands: []*cli.Command{
			{
				Name:      "save",
				Usage:     "Save a snapshot to a file",
				ArgsUsage: "<filename>",
				Description: "Saves from one member: with several endpoints, the first that responds as healthy. The file is named FILE.part until\n" +
					"it is complete and verified. It contains every acknowledged write; the command warns if the member has no quorum to\n" +
					"confirm that. etcdutl can also restore it. A pipe, a device or - (standard output) receives the data as it arrives;\n" +
					"the snapshot is complete only if the exit code is 0.\n" +
					"If the file exists and may have data that the new snapshot lacks, it is kept as conclave-kept-*.db.",
				Flags: []cli.Flag{&cli.BoolFlag{
					Name:  "native",
					Usage: "keep values compressed (see the server's --compress-values): the file is smaller, but only conclave can read it",
				}, &cli.StringFlag{
					Name:  protectFlag,
					Usage: "protect the files in the same directory that match this pattern as well, for a job that deletes the oldest ones",
				}},
				Action: session.Args(1, "snapshot save expects one argument <filename>", runSnapshotSave),
			},
			{
				Name:        "status",
				Usage:       "Verify a snapshot and show its status",
				ArgsUsage:   "<filename>",
				Description: "Prints the hash, revision, number of keys, size and storage version.",
				Flags:       snapshotFlags(),
				Action:      session.Args(1, "snapshot status requires exactly one argument", runSnapshotStatus),
			},
			snapshotTakeCommand(),
			snapshotListCommand(),
			snapshotGetCommand(),
			snapshotDiffCommand(),
			HashKVCommand(),
			snapshotRestoreCommand(),
			snapshotKeygenCommand(),
		},
	}
}

func runSnapshotStatus(c *cli.Context) error {
	s, err := session.NewLocal(c)
	if err != nil {
		return err
	}

	path, done, err := localSnapshot(c, c.Args().First())
	if err != nil {
		return err
	}
	defer done()

	found, err := offline.InspectSnapshot(path)
	if err != nil {
		return err
	}

	err = s.Print.SnapshotStatus(printing.SnapshotStatus{
		Hash: found.Hash, Revision: found.Revision, TotalKey: found.Keys, TotalSize: found.Size, Version: found.Version,
	})
	if err == nil && found.Lost != "" {
		return exit.Failf(exit.Failed, "the snapshot is intact but incomplete: it lacks values that the cluster had lost: %s", found.Lost)
	}
	return err
}
