package cmdline

import (
	"io"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
)

// Streams are the streams of one run.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// NewApp returns the command tree. urfave/cli parses the arguments that Arrange has put in
// order. Its own help, suggestions and exits are off, because their output and exit codes
// differ from etcdctl's.
func NewApp(std Streams, commands []*cli.Command) *cli.App {
	app := &cli.App{
		Name:            "conclave",
		Usage:           "a replicated key-value store with the etcd v3 API, peer discovery and a built-in CA",
		Flags:           globals.Flags(),
		Commands:        commands,
		Reader:          std.In,
		Writer:          std.Out,
		ErrWriter:       std.Err,
		HideVersion:     true,
		HideHelpCommand: true,
		HideHelp:        true,
		OnUsageError:    usageError,
		ExitErrHandler:  func(*cli.Context, error) {},
	}
	tame(app.Commands)
	return app
}

// tame applies NewApp's settings to every command below. Otherwise urfave/cli would treat the
// key "help" in `get help` as a command.
func tame(cmds []*cli.Command) {
	for _, c := range cmds {
		c.HideHelp = true
		c.HideHelpCommand = true
		c.OnUsageError = usageError
		tame(c.Subcommands)
	}
}

func usageError(_ *cli.Context, err error, _ bool) error { return err }
