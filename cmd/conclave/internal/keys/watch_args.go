package keys

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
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

// watch returns the keys of a watch, and the command after "--".
func (s Selection) watch(env watchEnv) (keys revert.Keys, command []string, err error) {
	if i := slices.Index(s.Args, "--"); i >= 0 {
		if s.Args, command = s.Args[:i], s.Args[i+1:]; len(command) == 0 {
			return keys, nil, errWatchNoCommand
		}
	}

	if env.key != "" {
		if len(s.Args) > 0 {
			return keys, nil, errWatchConflict
		}
		s.Args = []string{env.key}
		if env.end != "" {
			s.Args = append(s.Args, env.end)
		}
	}

	switch {
	case len(s.Args) == 0, len(s.Args) > 2:
		return keys, nil, errWatchArgs
	case len(s.Args) == 2 && s.Prefix:
		return keys, nil, errWatchTwoEnds
	}
	keys, err = s.Range()
	keys.Key = max(keys.Key, "\x00") // as members read an empty key
	return keys, command, err
}

// newWatchRequest reads a watch command's flags and arguments.
func newWatchRequest(c *cli.Context, env watchEnv) (watchRequest, error) {
	keys, command, err := selectionOf(c).watch(env)
	if err != nil {
		return watchRequest{}, err
	}

	req := watchRequest{key: keys.Key, command: command}
	req.opts = append(rangeOptions(keys), clientv3.WithRev(c.Int64("rev")))
	req.opts = appendOptions(req.opts, c, "prev-kv", "progress-notify")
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
