package keys

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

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
	"prefix": clientv3.WithPrefix(), "prev-kv": clientv3.WithPrevKV(), "progress-notify": clientv3.WithProgressNotify(),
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

// prefixOrFromKey turns --prefix and --from-key into a range.
func prefixOrFromKey(key string, prefix, fromKey bool) (string, []clientv3.OpOption) {
	switch {
	case key == "" && (prefix || fromKey):
		return "\x00", []clientv3.OpOption{clientv3.WithFromKey()}
	case prefix:
		return key, []clientv3.OpOption{clientv3.WithPrefix()}
	case fromKey:
		return key, []clientv3.OpOption{clientv3.WithFromKey()}
	}
	return key, nil
}

var (
	errPrefixAndFromKey = errors.New("`--prefix` and `--from-key` cannot be set at the same time, choose one")
	errRangeEndTwice    = errors.New("too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
)
