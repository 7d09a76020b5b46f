package keys

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// runInteractive starts the watches that lines of standard input request, until it cannot read a line
// or show a watch. All its goroutines end before it returns, except the one that reads standard
// input, because a read cannot be interrupted.
func (w *watcher) runInteractive(ctx context.Context, c *cli.Context, env watchEnv) error {
	var watches sync.WaitGroup
	defer watches.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	in := session.Stdin(c)
	lines := make(chan string)
	readErr := make(chan error, 1)
	go func() { readErr <- readLines(ctx, in, lines) }()

	watchErr := make(chan error, 1)
	for {
		var line string
		select {
		case line = <-lines:
		case err := <-readErr:
			return exit.Failf(exit.InvalidInput, "error reading watch request line: %w", err)
		case err := <-watchErr:
			return err
		}

		req, err := w.runLine(ctx, c, env, line)
		if err != nil {
			return err
		}
		if req != nil {
			watches.Go(func() {
				if err := w.run(ctx, *req); err != nil {
					select {
					case watchErr <- err:
					default: // only the first error is reported
					}
				}
			})
		}
	}
}

// readLines sends the lines of in to a channel, until an error occurs.
func readLines(ctx context.Context, in *term.Input, lines chan<- string) error {
	in.ReadAhead()
	for {
		line, err := in.ReadLine()
		if err != nil {
			return err
		}
		select {
		case lines <- line:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runLine executes one line, and returns the request if it is a watch. It prints mistakes after
// which etcdctl continues, and returns no error for them.
func (w *watcher) runLine(ctx context.Context, c *cli.Context, env watchEnv, line string) (*watchRequest, error) {
	args, err := splitQuoted(line)
	switch {
	case err != nil:
		w.printInvalid(" %s (%v)", line, err)
	case len(args) == 0:
		w.printInvalid(": %s (watch and progress supported)", line)
	case args[0] == "progress":
		return nil, w.client.RequestProgress(clientv3.WithRequireLeader(ctx))
	case args[0] != cmdline.WatchWord:
		w.printInvalid(" %s (only support watch)", line)
	case len(args) < 2 && env.key == "":
		w.printInvalid(" %s (command type or key is not provided)", line)
	default:
		req, err := parseWatch(c, args, env)
		if errors.Is(err, errWatchTwoEnds) {
			w.printInvalid(" %s (%v)", line, err)
			return nil, nil
		}
		return &req, exit.With(exit.BadArgs, err)
	}
	return nil, nil
}

func (w *watcher) printInvalid(format string, args ...any) {
	fmt.Fprintf(w.errOut, "Invalid command"+format+"\n", args...)
}
