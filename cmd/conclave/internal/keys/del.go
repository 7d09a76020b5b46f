package keys

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// rangeDeleteDelay gives the user time to cancel a range deletion, as in etcdctl.
const rangeDeleteDelay = 2 * time.Second

func delCommand(sink opSink) *cli.Command {
	return &cli.Command{
		Name:      "del",
		Usage:     "Delete a key or a range of keys [key, range_end)",
		ArgsUsage: "<key> [range_end]",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "delete all keys with this prefix"},
			&cli.BoolFlag{Name: "prev-kv", Usage: "return deleted key-value pairs"},
			&cli.BoolFlag{Name: "from-key", Usage: "delete all keys greater than or equal to the key, in byte order"},
			&cli.BoolFlag{Name: "range", Usage: "delete a range of keys without the two-second delay; required to delete all keys with an empty key"},
		},
		Action: func(c *cli.Context) error {
			op, err := delOp(c)
			if err != nil {
				return exit.With(exit.BadArgs, err)
			}
			return sink(c, op)
		},
	}
}

func delOp(c *cli.Context) (clientv3.Op, error) {
	keys, err := selectionOf(c).Range()
	if err != nil {
		return clientv3.Op{}, err
	}
	if err := checkAllKeys(c); err != nil {
		return clientv3.Op{}, err
	}
	if c.NArg() > 1 && !c.Bool("range") {
		waitBeforeRange(c)
	}

	opts := appendOptions(rangeOptions(keys), c, "prev-kv")
	return clientv3.OpDelete(keys.Key, opts...), nil
}

// checkAllKeys refuses to delete all keys without --range, unless the binary runs as etcdctl.
func checkAllKeys(c *cli.Context) error {
	selectsAll := c.Args().First() == "" && (c.Bool("prefix") || c.Bool("from-key"))
	if !selectsAll || c.Bool("range") || cmdline.Strict(c.App) {
		return nil
	}
	return problem.New("all-keys", "nothing was deleted: the key is empty, which selects all keys").With(
		problem.Do("specify a key, and check for an unset variable"),
		problem.Do(`only if you mean to delete all keys, add --range: del --prefix --range ""`), // also valid in a transaction
	)
}

func waitBeforeRange(c *cli.Context) {
	fmt.Fprintf(c.App.ErrWriter, "Warning: Keys between %q and %q will be deleted. Please interrupt the command within next 2 seconds to cancel. "+
		"You can provide `--range` flag to avoid the delay.\n", c.Args().Get(0), c.Args().Get(1))
	time.Sleep(rangeDeleteDelay)
}
