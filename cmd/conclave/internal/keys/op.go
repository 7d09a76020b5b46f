package keys

import (
	"context"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// opSink receives the operation a put, get or del describes: to be run at once
// or, inside txn, to be collected.
type opSink func(*cli.Context, clientv3.Op) error

// runOp sends one put or delete and prints the response.
func runOp(c *cli.Context, op clientv3.Op) error {
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, err := cl.Do(ctx, op)
		if err != nil {
			return err
		}
		if op.IsPut() {
			return s.Print.Put(resp.Put())
		}
		return s.Print.Del(resp.Del())
	})
}

// flagOptions are the options of etcd's client that a boolean flag turns on.
var flagOptions = map[string]clientv3.OpOption{
	"prev-kv": clientv3.WithPrevKV(), "progress-notify": clientv3.WithProgressNotify(),
	"keys-only": clientv3.WithKeysOnly(), "count-only": clientv3.WithCountOnly(),
	"ignore-value": clientv3.WithIgnoreValue(), "ignore-lease": clientv3.WithIgnoreLease(),
}

// appendOptions appends the options of those flags that are true.
func appendOptions(opts []clientv3.OpOption, c *cli.Context, flags ...string) []clientv3.OpOption {
	for _, flag := range flags {
		if c.Bool(flag) {
			opts = append(opts, flagOptions[flag])
		}
	}
	return opts
}

// rangeOptions returns the options that select keys from their first one.
func rangeOptions(keys revert.Keys) []clientv3.OpOption {
	if keys.End == "" {
		return nil
	}
	return []clientv3.OpOption{clientv3.WithRange(keys.End)}
}
