package keys

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
)

const watchDescription = `Prints events until interrupted. If a command follows --, it is run for each
event in turn, with the event in its environment:
ETCD_WATCH_REVISION, and quoted ETCD_WATCH_EVENT_TYPE ("PUT" or "DELETE"),
ETCD_WATCH_KEY and ETCD_WATCH_VALUE. If the command fails, the watch stops.

The key and the range end can also be set with CONCLAVE_WATCH_KEY and
CONCLAVE_WATCH_RANGE_END, or with etcdctl's ETCDCTL_WATCH_KEY and
ETCDCTL_WATCH_RANGE_END.

With -i, lines are read from standard input:

  watch [options] [key or prefix] [range_end] [-- command]
  progress`

func watchCommand(action cli.ActionFunc) *cli.Command {
	return &cli.Command{
		Name:        cmdline.WatchWord,
		Usage:       "Watch keys or prefixes for changes",
		ArgsUsage:   "[key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
		Description: watchDescription,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "interactive", Aliases: []string{"i"}, Usage: "read watch requests from standard input"},
			&cli.BoolFlag{Name: "prefix", Usage: "watch all keys with this prefix"},
			&cli.Int64Flag{Name: "rev", Usage: "revision to start watching from"},
			session.AtFlag("start with the first change after this time"),
			&cli.BoolFlag{Name: "prev-kv", Usage: "include the previous key-value pair in each event"},
			&cli.BoolFlag{Name: "progress-notify", Usage: "request periodic progress notifications from the server"},
		},
		Action: action,
	}
}

func runWatch(c *cli.Context) error {
	env, err := readWatchEnv()
	if err != nil {
		return err
	}

	var req watchRequest
	if !c.Bool("interactive") {
		if req, err = newWatchRequest(c, env); err != nil {
			return exit.With(exit.BadArgs, err)
		}
		if !c.Bool("progress-notify") {
			req.keepPosition()
		}
	}

	// --command-timeout does not apply to a watch.
	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		ctx, cancel := context.WithCancel(c.Context)
		defer cancel()
		go func() { // ends with the process at the latest
			if err := s.AwaitConnection(s.CLI.Context, cl); err != nil && ctx.Err() == nil {
				fmt.Fprintf(c.App.ErrWriter, "Still trying to watch: %v\n", cmdline.ErrorText(c.App, err))
			}
		}()

		w := &watcher{session: s, client: cl, print: s.Print, out: c.App.Writer, errOut: c.App.ErrWriter}
		if c.Bool("interactive") {
			return w.runInteractive(ctx, c, env)
		}
		if err := w.run(ctx, req); err != nil {
			return err
		}
		return exit.Failf(exit.Interrupted, "watch is canceled by the server")
	})
}

// watcher prints the events of one client's watches.
type watcher struct {
	session     *session.Session
	client      *clientv3.Client
	out, errOut io.Writer

	mu    sync.Mutex // one response is printed at a time
	print printing.Printer
}

// run prints the events of one watch until the server cancels it, ctx is done, or printing fails.
func (w *watcher) run(ctx context.Context, req watchRequest) error {
	if !req.at.IsZero() {
		w.mu.Lock()
		rev, err := w.session.ClusterRevisionAt(w.client, req.at)
		w.mu.Unlock()
		if err != nil {
			return err
		}
		req.opts = append(req.opts, clientv3.WithRev(rev+1))
	}

	for resp := range w.client.Watch(clientv3.WithRequireLeader(ctx), req.key, req.opts...) {
		if u, ok := errors.AsType[*client.UnreachableError](resp.Err()); ok {
			return u
		}
		if req.hideProgress && resp.IsProgressNotify() {
			continue
		}

		// A watch has its reason only as text.
		if resp.Canceled && errcode.Of(resp.Err()) == errcode.PermissionDenied {
			keys := clientv3.OpGet(req.key, req.opts...)
			w.session.RecordDenied(&etcdserverpb.WatchCreateRequest{Key: keys.KeyBytes(), RangeEnd: keys.RangeBytes()})
		}
		if err := w.show(&resp); err != nil {
			return err
		}

		if len(req.command) == 0 {
			continue
		}
		for _, ev := range resp.Events {
			if err := w.runFor(ctx, req.command, resp.Header, ev); err != nil {
				fmt.Fprintf(w.errOut, "command %q error (%v)\n", req.command, err)
				return exit.ErrSilent
			}
		}
	}
	return nil
}

func (w *watcher) show(resp *clientv3.WatchResponse) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if resp.Canceled {
		fmt.Fprintf(w.errOut, "watch was canceled (%v)\n", resp.Err())
	}
	if resp.IsProgressNotify() {
		fmt.Fprintf(session.NotesWriter(w.session.CLI), "progress notify: %d\n", resp.Header.GetRevision())
	}
	return w.print.Watch(resp)
}

// runFor runs the user's command for one event.
func (w *watcher) runFor(ctx context.Context, command []string, h *etcdserverpb.ResponseHeader, ev *clientv3.Event) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(),
		fmt.Sprintf("ETCD_WATCH_REVISION=%d", h.GetRevision()),
		fmt.Sprintf("ETCD_WATCH_EVENT_TYPE=%q", ev.Type),
		fmt.Sprintf("ETCD_WATCH_KEY=%q", ev.Kv.GetKey()),
		fmt.Sprintf("ETCD_WATCH_VALUE=%q", ev.Kv.GetValue()))
	cmd.Stdout = cmdline.Stream(w.out)
	cmd.Stderr = w.errOut
	return cmd.Run()
}
