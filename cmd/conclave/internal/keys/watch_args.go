package keys

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// watchEnv holds the key and range end from the environment.
type watchEnv struct{ key, end string }

// readWatchEnv reads the environment. CONCLAVE_ takes precedence over ETCDCTL_.
func readWatchEnv() (watchEnv, error) {
	for _, prefix := range globals.Prefixes {
		env := watchEnv{os.Getenv(prefix + "WATCH_KEY"), os.Getenv(prefix + "WATCH_RANGE_END")}
		if env.key == "" && env.end != "" {
			return env, exit.Failf(exit.BadArgs, "%[1]sWATCH_KEY is empty but got %[1]sWATCH_RANGE_END=%[2]q", prefix, env.end)
		}
		if env.key != "" {
			return env, nil
		}
	}
	return watchEnv{}, nil
}

// watchRequest is one watch as options of etcd's client, and the command that
// is run for its events, if any.
type watchRequest struct {
	key     string
	opts    []clientv3.OpOption
	at      time.Time // of --at, or zero
	command []string

	hideProgress bool // the user did not request the progress notifications
}

// keepPosition requests progress notifications that are not printed. etcd's client resumes after the last one,
// instead of after the last event, which may be compacted by then.
//
// It is not for interactive mode: there, they cannot be told from the responses to "progress".
func (r *watchRequest) keepPosition() {
	r.opts = append(r.opts, clientv3.WithProgressNotify())
	r.hideProgress = true
}

var (
	errWatchArgs      = errors.New("bad number of arguments")
	errWatchConflict  = errors.New("bad number of arguments (found conflicting environment key)")
	errWatchNoCommand = errors.New("bad number of arguments (found separator --, but no commands)")
	errWatchTwoEnds   = errors.New("`range_end` and `--prefix` are mutually exclusive")
)

// newWatchRequest reads a watch command's flags and arguments.
func newWatchRequest(c *cli.Context, env watchEnv) (watchRequest, error) {
	var req watchRequest
	args := c.Args().Slice()
	if i := slices.Index(args, "--"); i >= 0 {
		if args, req.command = args[:i], args[i+1:]; len(req.command) == 0 {
			return req, errWatchNoCommand
		}
	}

	if env.key != "" {
		if len(args) > 0 {
			return req, errWatchConflict
		}
		args = []string{env.key}
		if env.end != "" {
			args = append(args, env.end)
		}
	}
	if len(args) == 0 || len(args) > 2 {
		return req, errWatchArgs
	}

	req.key = args[0]
	req.opts = []clientv3.OpOption{clientv3.WithRev(c.Int64("rev"))}
	if len(args) == 2 {
		if c.Bool("prefix") {
			return req, errWatchTwoEnds
		}
		req.opts = append(req.opts, clientv3.WithRange(args[1]))
	}
	req.opts = appendOptions(req.opts, c, "prefix", "prev-kv", "progress-notify")

	var err error
	req.at, err = session.At(c)
	return req, err
}

// parseWatch parses a line of interactive mode, with a watch command that only records the request.
func parseWatch(c *cli.Context, args []string, env watchEnv) (watchRequest, error) {
	var req watchRequest
	app := cmdline.NewApp(cmdline.Streams{In: c.App.Reader, Out: c.App.Writer, Err: c.App.ErrWriter}, []*cli.Command{watchCommand(func(c *cli.Context) error {
		var err error
		req, err = newWatchRequest(c, env)
		return err
	})})
	app.Flags = nil

	line, err := cmdline.Arrange(app, args)
	if err != nil {
		return req, err
	}
	if line.Help {
		return req, fmt.Errorf("for help, run: conclave %s --help", cmdline.WatchWord)
	}
	return req, app.RunContext(c.Context, line.Argv())
}
