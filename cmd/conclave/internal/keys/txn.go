package keys

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

const txnDescription = `The transaction is read from standard input as three blocks, each terminated by
an empty line: the comparisons, the requests to run if all comparisons succeed,
and the requests to run otherwise.

  mod("key1") > "0"

  put key1 "overwrote-key1"

  put key1 "created-key1"
  put key2 "some extra key"

Comparisons: c|create, m|mod, ver|version, val|value or lease of a key, one of
= != < >, and a quoted value. Requests: put, get and del with their flags.`

func txnCommand() *cli.Command {
	return &cli.Command{
		Name:        "txn",
		Usage:       "Run requests in one transaction",
		Description: txnDescription,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "interactive", Aliases: []string{"i"}, Usage: "prompt for each block of the transaction"},
		},
		Action: runTxn,
	}
}

func runTxn(c *cli.Context) error {
	if c.NArg() != 0 {
		return exit.Failf(exit.BadArgs, "txn command does not accept argument")
	}
	s, err := session.New(c)
	if err != nil {
		return err
	}

	t, err := readTxn(c)
	if err != nil {
		if exit.Code(err) == exit.Failed {
			err = exit.With(exit.InvalidInput, err)
		}
		return err
	}

	cl, err := s.Connect()
	if err != nil {
		return err
	}
	defer cl.Close() //nolint:errcheck // the process exits next

	ctx, cancel := s.Timeout()
	defer cancel()
	resp, err := cl.Txn(ctx).If(t.compares...).Then(t.success...).Else(t.failures...).Commit()
	if err != nil {
		return err
	}
	return s.Print.Txn(resp)
}

// transaction is a transaction that was read from standard input.
type transaction struct {
	compares          []clientv3.Cmp
	success, failures []clientv3.Op
}

func readTxn(c *cli.Context) (transaction, error) {
	in := session.Stdin(c)
	in.ReadAhead()
	var t transaction
	addOp := func(ops *[]clientv3.Op) func(string) error {
		return func(line string) error {
			op, err := parseRequest(c, line)
			*ops = append(*ops, op)
			return err
		}
	}

	for _, block := range []struct {
		name, prompt string
		take         func(string) error
	}{
		{"comparisons", "compares:", func(line string) error {
			cmp, err := parseCompare(line)
			t.compares = append(t.compares, cmp)
			return err
		}},
		{"success requests", "success requests (get, put, del):", addOp(&t.success)},
		{"failure requests", "failure requests (get, put, del):", addOp(&t.failures)},
	} {
		if c.Bool("interactive") {
			fmt.Fprintln(session.NotesWriter(c), block.prompt)
		}

		err := readBlock(in, block.take)
		if errors.Is(err, io.EOF) {
			return t, fmt.Errorf("%w: the transaction is incomplete in its %s; terminate each of the three blocks with an empty line, even if the block is empty", err, block.name)
		}
		if err != nil {
			return t, err
		}
	}
	return t, nil
}

// readBlock calls parseLine for each line up to the next empty one.
func readBlock(in *term.Input, parseLine func(string) error) error {
	for {
		line, err := in.ReadLine()
		if err != nil {
			return err
		}
		if line = strings.TrimSpace(line); line == "" {
			return nil
		}
		if err := parseLine(line); err != nil {
			return err
		}
	}
}
