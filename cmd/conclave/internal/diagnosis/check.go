package diagnosis

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// cleanupTimeout bounds each step after a check, as etcdctl does.
const cleanupTimeout = 30 * time.Second

func checkCommand() *cli.Command {
	return &cli.Command{
		Name:        "check",
		Usage:       "Check performance, memory usage, health or rollout safety",
		Subcommands: []*cli.Command{checkPerfCommand(), checkDatascaleCommand(), checkProbeCommand(), checkRolloutCommand()},
	}
}

func checkFlags(prefix string) []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "load", Value: "s", Usage: "workload size: s (small), m (medium), l (large) or xl (xLarge)"},
		&cli.StringFlag{Name: "prefix", Value: prefix, Usage: "prefix of the test keys; all keys with this prefix are deleted afterwards"},
		&cli.BoolFlag{Name: "auto-compact", Usage: "compact to the latest revision after the test"},
		&cli.BoolFlag{Name: "auto-defrag", Usage: "defragment after the test"},
	}
}

// loadNames maps the values of --load to the keys of the workload tables.
var loadNames = map[string]string{
	"s": "s", "small": "s", "m": "m", "medium": "m", "l": "l", "large": "l", "xl": "xl", "xLarge": "xl",
}

// check writes keys of its own, and deletes them.
type check struct {
	*session.Session
	prefix  string
	clients []*clientv3.Client
}

// withCheck runs a check with n clients, and closes them afterwards.
func withCheck(c *cli.Context, n int, do func(context.Context, *check) error) error {
	k := &check{prefix: c.String("prefix")}
	if c.NArg() > 0 || k.prefix == "" {
		return exit.Failf(exit.BadArgs, "%s takes no arguments, and requires a non-empty --prefix: all keys with the prefix are deleted afterwards", c.Command.Name)
	}

	var err error
	if k.Session, err = session.New(c); err != nil {
		return err
	}

	defer func() {
		for _, cl := range k.clients {
			_ = cl.Close() // no further requests
		}
	}()
	for range n {
		cl, err := k.Connect()
		if err != nil {
			return err
		}
		k.clients = append(k.clients, cl)
	}

	if err := k.requireEmptyPrefix(); err != nil {
		return err
	}
	ctx, stop := session.Interruptible(c)
	defer stop()
	err = do(ctx, k)
	if ctx.Err() != nil {
		err = exit.Failf(exit.Interrupted, "interrupted before the check completed")
	}
	return err
}

// requireEmptyPrefix rejects a prefix that has keys, since they would be deleted.
func (k *check) requireEmptyPrefix() error {
	ctx, cancel := k.Timeout()
	defer cancel()
	found, err := k.clients[0].Get(ctx, k.prefix, clientv3.WithPrefix(), clientv3.WithLimit(1), clientv3.WithKeysOnly())
	if err == nil && len(found.Kvs) > 0 {
		err = exit.Failf(exit.InvalidInput, "prefix %q has keys, which the check would delete: specify another --prefix", k.prefix)
	}
	return err
}

// writeResult is how long one write took.
type writeResult struct {
	took time.Duration
	err  error
}

// write puts keys with all clients while more returns true. It calls onResult for each result, from one
// goroutine.
func (k *check) write(ctx context.Context, keySize, valueSize int, more func() bool, onResult func(writeResult)) {
	keys := make(chan string, len(k.clients))
	results := make(chan writeResult, len(k.clients))
	go func() {
		defer close(keys)
		for key := make([]byte, keySize); more(); {
			binary.PutVarint(key, rand.Int64())
			select {
			case keys <- k.prefix + string(key):
			case <-ctx.Done():
				return
			}
		}
	}()

	var wg sync.WaitGroup
	value := string(make([]byte, valueSize))
	for _, cl := range k.clients {
		wg.Go(func() {
			for key := range keys {
				start := time.Now()
				ctx, cancel := k.Timeout()
				_, err := cl.Put(ctx, key, value)
				cancel()
				results <- writeResult{time.Since(start), err}
			}
		})
	}

	go func() { wg.Wait(); close(results) }()
	for r := range results {
		onResult(r)
	}
}

// clean deletes the keys of the check, and does what the flags ask for.
func (k *check) clean() error {
	step := func(do func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		return do(ctx)
	}

	cl := k.clients[0]
	out := session.NotesWriter(k.CLI)
	var rev int64
	err := step(func(ctx context.Context) error {
		deleted, err := cl.Delete(ctx, k.prefix, clientv3.WithPrefix())
		if err != nil {
			return fmt.Errorf("cannot delete the keys with prefix %q: %w", k.prefix, err)
		}
		rev = deleted.Header.Revision
		return nil
	})

	if err == nil && k.CLI.Bool("auto-compact") {
		fmt.Fprintf(out, "Compacting with revision %d\n", rev)
		if err = step(func(ctx context.Context) error {
			_, err := cl.Compact(ctx, rev, clientv3.WithCompactPhysical())
			return err
		}); err == nil {
			fmt.Fprintf(out, "Compacted with revision %d\n", rev)
		}
	}

	if err != nil || !k.CLI.Bool("auto-defrag") {
		return err
	}
	for _, ep := range k.Endpoints {
		fmt.Fprintf(out, "Defragmenting %q\n", ep)
		if err := step(func(ctx context.Context) error { _, err := cl.Defragment(ctx, ep); return err }); err != nil {
			return err
		}
		fmt.Fprintf(out, "Defragmented %q\n", ep)
	}
	return nil
}

// printErrors prints the count of each error, and reports whether there were any.
func (k *check) printErrors(count map[string]int) bool {
	if len(count) == 0 {
		return false
	}
	fmt.Fprintln(session.NotesWriter(k.CLI), "FAIL: too many errors")
	for text, n := range count {
		fmt.Fprintf(session.NotesWriter(k.CLI), "FAIL: ERROR(%s) -> %d\n", text, n)
	}
	return true
}

func loadOf[T any](c *cli.Context, loads map[string]T) (T, error) {
	load, ok := loads[loadNames[c.String("load")]]
	if !ok {
		return load, exit.Failf(exit.BadFeature, "unknown load option %s: use s, m, l or xl", c.String("load"))
	}
	return load, nil
}
