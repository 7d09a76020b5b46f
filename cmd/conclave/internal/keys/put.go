package keys

import (
	"errors"
	"io"
	"strconv"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

func putCommand(sink opSink) *cli.Command {
	return &cli.Command{
		Name:      "put",
		Usage:     "Write a key",
		ArgsUsage: "<key> <value> (<value> can also be given from stdin)",
		Description: "If the value begins with '-', put '--' before the key: put -- <key> <value>.\n" +
			"If the value is omitted, it is read from standard input: cat file | conclave put <key>.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "lease", Value: "0", Usage: "lease ID (in hexadecimal) to attach to the key"},
			&cli.BoolFlag{Name: "prev-kv", Usage: "return the previous key-value pair before modification"},
			&cli.BoolFlag{Name: "ignore-value", Usage: "update the key, keeping its current value"},
			&cli.BoolFlag{Name: "ignore-lease", Usage: "update the key, keeping its current lease"},
		},
		Action: func(c *cli.Context) error {
			op, err := putOp(c)
			if err != nil {
				return exit.With(exit.BadArgs, err)
			}
			return sink(c, op)
		},
	}
}

func putOp(c *cli.Context) (clientv3.Op, error) {
	keys, err := selectionOf(c).Put()
	if err != nil {
		return clientv3.Op{}, err
	}
	ignoreValue := c.Bool("ignore-value")
	if ignoreValue && c.NArg() > 1 {
		return clientv3.Op{}, errors.New("put command needs only 1 argument when 'ignore-value' is set")
	}

	value := c.Args().Get(1)
	if c.NArg() == 1 && !ignoreValue {
		data, err := io.ReadAll(c.App.Reader)
		if err != nil || len(data) == 0 {
			return clientv3.Op{}, errPutArgs
		}
		value = string(data)
	}

	id, err := leaseID(c.String("lease"))
	if err != nil {
		return clientv3.Op{}, err
	}
	opts := appendOptions([]clientv3.OpOption{clientv3.WithLease(id)}, c, "prev-kv", "ignore-value", "ignore-lease")
	return clientv3.OpPut(keys.Key, value, opts...), nil
}

// leaseID reads a lease id as commands print it.
func leaseID(s string) (clientv3.LeaseID, error) {
	id, err := strconv.ParseInt(s, 16, 64)
	if err != nil {
		return 0, exit.Failf(exit.BadArgs, "bad lease ID (%w), expecting ID in Hex", err)
	}
	return clientv3.LeaseID(id), nil
}
