package keys

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// Bounds on one part of a deletion, which even a full member admits.
const (
	batchKeys     = 5000
	batchKeyBytes = 1 << 20
)

// standaloneDelCommand is del outside of a transaction, where it may send several requests.
func standaloneDelCommand() *cli.Command {
	cmd := delCommand(runDel)
	cmd.Flags = append(cmd.Flags, &cli.BoolFlag{Name: "in-parts", Usage: "delete a large range in many small requests; this is not atomic"})
	return cmd
}

func runDel(c *cli.Context, op clientv3.Op) error {
	if !c.Bool("in-parts") {
		return runOp(c, op)
	}
	if c.Bool("prev-kv") {
		return exit.With(exit.BadArgs, errors.New("--in-parts cannot be combined with --prev-kv"))
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		total := &clientv3.DeleteResponse{}
		for from := string(op.KeyBytes()); ; {
			resp, next, err := deleteBatch(s, cl, from, string(op.RangeBytes()))
			if err != nil && total.Deleted > 0 {
				return fmt.Errorf("stopped after deleting at least %d keys; repeat the command to continue: %w", total.Deleted, err)
			}
			if err != nil {
				return err
			}

			total.Header = resp.Header
			total.Deleted += resp.Deleted
			if next == "" {
				return s.Print.Del(total)
			}
			from = next
		}
	})
}

// deleteBatch deletes the first keys of a range. It returns the key at which to continue, or "" at the end.
func deleteBatch(s *session.Session, cl *clientv3.Client, from, end string) (resp *clientv3.DeleteResponse, next string, err error) {
	ctx, cancel := s.Timeout()
	defer cancel()

	page, err := cl.Get(ctx, from, clientv3.WithRange(end), clientv3.WithKeysOnly(), clientv3.WithLimit(batchKeys+1))
	if err != nil {
		return nil, "", err
	}

	size := 0
	for i, kv := range page.Kvs {
		if i == batchKeys || size >= batchKeyBytes {
			next = string(kv.Key)
			end = next
			break
		}
		size += len(kv.Key)
	}

	resp, err = cl.Delete(ctx, from, clientv3.WithRange(end))
	return resp, next, err
}
