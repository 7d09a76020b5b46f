package keys

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func getCommand(sink func(*cli.Context, GetRequest) error) *cli.Command {
	return &cli.Command{
		Name:      "get",
		Usage:     "Get a key or a range of keys",
		ArgsUsage: "<key> [range_end]",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "consistency", Value: "l", Usage: "linearizable (l) or serializable (s)"},
			&cli.BoolFlag{Name: "stream", Usage: "use the RangeStream RPC"},
		}, append(SelectionFlags(), backupFlags()...)...),
		Action: func(c *cli.Context) error {
			req, err := NewGetRequest(c, c.Args().Slice())
			if err != nil {
				return err
			}
			return sink(c, req)
		},
	}
}

// SelectionFlags returns the flags that select, sort and filter the keys of a get.
func SelectionFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "order", Usage: "order of results: ASCEND or DESCEND (default: ASCEND)"},
		&cli.StringFlag{Name: "sort-by", Usage: "sort target: CREATE, KEY, MODIFY, VALUE or VERSION"},
		&cli.Int64Flag{Name: "limit", Usage: "maximum number of results"},
		&cli.BoolFlag{Name: "prefix", Usage: "get all keys with this prefix"},
		&cli.BoolFlag{Name: "from-key", Usage: "get all keys greater than or equal to the key, in byte order"},
		&cli.Int64Flag{Name: "rev", Usage: "revision to read at"},
		session.AtFlag("time to read at"),
		&cli.BoolFlag{Name: "keys-only", Usage: "get only the keys"},
		&cli.BoolFlag{Name: "count-only", Usage: "get only the count"},
		&cli.BoolFlag{Name: "print-value-only", Usage: "print only the values; requires --write-out simple"},
		&cli.BoolFlag{Name: "raw", Usage: "print the exact bytes of one value, without adding a newline; fail if the key does not exist"},
		decodeFlag(),
		&cli.StringFlag{Name: "min-create-rev", Usage: "minimum create revision, or a time as for --at"},
		&cli.StringFlag{Name: "max-create-rev", Usage: "maximum create revision, or a time as for --at"},
		&cli.StringFlag{Name: "min-mod-rev", Usage: "minimum modification revision, or a time as for --at"},
		&cli.StringFlag{Name: "max-mod-rev", Usage: "maximum modification revision, or a time as for --at"},
	}
}

// GetRequest holds the arguments of a get for etcd's client.
type GetRequest struct {
	Key  string
	Opts []clientv3.OpOption
	// At is the time of --at, or zero. Opts lack it and the filters until Resolve.
	At      time.Time
	filters []timedFilter
}

var notWithRaw = []string{"prefix", "from-key", "keys-only", "count-only", "decode", "hex"}

// NewGetRequest reads the flags, and key [range_end].
func NewGetRequest(c *cli.Context, args []string) (GetRequest, error) {
	keys, usage := Selection{Command: "get", Args: args, Prefix: c.Bool("prefix"), FromKey: c.Bool("from-key")}.Range()
	switch {
	case usage != nil:
	case c.Bool("keys-only") && c.Bool("count-only"):
		usage = errors.New("`--keys-only` and `--count-only` cannot be set at the same time, choose one")
	case c.Bool("raw") && (len(args) == 2 || slices.ContainsFunc(notWithRaw, c.Bool) || c.String("write-out") != "simple"):
		usage = errors.New("--raw prints the value of one key, and cannot be combined with a range_end, --write-out, --" + strings.Join(notWithRaw, ", --"))
	}
	if usage != nil {
		return GetRequest{}, exit.With(exit.BadArgs, usage)
	}

	serializable, err := session.Serializable(c)
	if err != nil {
		return GetRequest{}, err
	}

	opts := rangeOptions(keys)
	if serializable {
		opts = append(opts, clientv3.WithSerializable())
	}

	sort, err := sortOption(c)
	if err != nil {
		return GetRequest{}, err
	}
	opts = append(opts, clientv3.WithLimit(c.Int64("limit")), sort)
	req := GetRequest{Key: keys.Key, Opts: appendOptions(opts, c, "keys-only", "count-only")}
	err = req.readRevisions(c)
	return req, err
}

var (
	sortOrders = map[string]clientv3.SortOrder{
		"": clientv3.SortNone, "ASCEND": clientv3.SortAscend, "DESCEND": clientv3.SortDescend,
	}
	sortTargets = map[string]clientv3.SortTarget{
		"": clientv3.SortByKey, "KEY": clientv3.SortByKey, "CREATE": clientv3.SortByCreateRevision,
		"MODIFY": clientv3.SortByModRevision, "VALUE": clientv3.SortByValue, "VERSION": clientv3.SortByVersion,
	}
)

func sortOption(c *cli.Context) (clientv3.OpOption, error) {
	order, ok := sortOrders[strings.ToUpper(c.String("order"))]
	if !ok {
		return nil, exit.Failf(exit.BadFeature, "bad sort order %v; use ASCEND or DESCEND", c.String("order"))
	}
	target, ok := sortTargets[strings.ToUpper(c.String("sort-by"))]
	if !ok {
		return nil, exit.Failf(exit.BadFeature, "bad sort target %v; use CREATE, KEY, MODIFY, VALUE or VERSION", c.String("sort-by"))
	}
	return clientv3.WithSort(target, order), nil
}

func runGet(c *cli.Context, req GetRequest) error {
	target := segment.Target{Time: req.At, Revision: max(c.Int64("rev"), 0)}
	if c.IsSet("backup-from") && target == (segment.Target{}) {
		return exit.Failf(exit.BadArgs, "--backup-from requires --at or --rev")
	}

	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		get := func(ctx context.Context, lookup client.Lookup, kv clientv3.KV, stream bool) error {
			req, err := req.Resolve(ctx, s, lookup)
			if err != nil {
				return err
			}
			resp, err := fetch(ctx, kv, req, stream)
			if err != nil {
				return err
			}
			return PrintGet(s, resp)
		}

		b, err := findBackups(s, cl)
		if err != nil {
			return err
		}

		// Read from the cluster first, and fall back to the backups if it has compacted the target.
		if inCluster, err := b.inCluster(c.Context, target); err != nil {
			return err
		} else if inCluster {
			ctx, cancel := s.Timeout() // not before the listing, which can take longer
			defer cancel()
			err = get(ctx, client.Timeline(cl), cl, c.Bool("stream"))
			if b == nil && !req.At.IsZero() {
				return suggestBackups(err)
			} else if b == nil || !isCompacted(err) {
				return err
			}
		}
		return b.withState(c, target, func(state *revert.State) error { return get(c.Context, state.Lookup, state.KV(), false) })
	})
}

// PrintGet prints the result of a get, as its flags say.
func PrintGet(s *session.Session, resp *clientv3.GetResponse) error {
	if s.CLI.Bool("raw") {
		if len(resp.Kvs) == 0 {
			return errors.New("the key does not exist")
		}
		_, err := s.CLI.App.Writer.Write(resp.Kvs[0].Value)
		return err
	}

	if s.CLI.Bool("count-only") && s.CLI.String("write-out") != "fields" {
		return exit.Failf(exit.BadArgs, "--count-only is only for `--write-out=fields`")
	}
	if s.CLI.Bool("print-value-only") && !printing.ValuesOnly(s.Print) {
		return exit.Failf(exit.BadArgs, "print-value-only is only for `--write-out=simple`")
	}

	if printing.IsSimple(s.Print) && !s.CLI.Bool("hex") {
		for _, kv := range resp.Kvs {
			if text, ok := decoded(s.CLI, kv.Value); ok {
				kv.Value = []byte(text)
			}
		}
	}
	return s.Print.Get(resp)
}

func fetch(ctx context.Context, cl clientv3.KV, req GetRequest, stream bool) (*clientv3.GetResponse, error) {
	if !stream {
		return cl.Get(ctx, req.Key, req.Opts...)
	}
	chunks, err := cl.GetStream(ctx, req.Key, req.Opts...)
	if err != nil {
		return nil, err
	}
	return clientv3.GetStreamToGetResponse(chunks)
}
