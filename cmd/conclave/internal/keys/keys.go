package keys

import "github.com/urfave/cli/v2"

// Commands returns the top-level commands of this package.
func Commands(openSnapshot SnapshotOpener) []*cli.Command {
	return []*cli.Command{
		getCommand(runGet), putCommand(runOp), standaloneDelCommand(), txnCommand(), watchCommand(runWatch), leaseCommand(), compactionCommand(),
		treeCommand(), editCommand(), historyCommand(), revertCommand(openSnapshot), importCommand(), exportCommand(),
	}
}
