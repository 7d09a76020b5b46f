package session

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// Stdin returns the command's standard input as text. All calls return the same reader.
func Stdin(c *cli.Context) *term.Input {
	const key = "stdin"
	in, ok := c.App.Metadata[key].(*term.Input)
	if !ok {
		in = term.NewInput(c.App.Reader, c.App.ErrWriter)
		setMetadata(c, key, in)
	}
	return in
}

// ReadInput reads up to limit bytes of a file, or of standard input if path is -.
func ReadInput(c *cli.Context, path string, limit int64) ([]byte, error) {
	if path == "-" {
		return io.ReadAll(io.LimitReader(c.App.Reader, limit))
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // it was only read
	return io.ReadAll(io.LimitReader(file, limit))
}

// Confirm asks whether to do what was just described, unless --yes is set. action completes the
// phrase "Type yes to".
func Confirm(c *cli.Context, action string) error {
	if c.Bool("yes") {
		return nil
	}
	return Stdin(c).Confirm("Type yes to "+action+": ", "standard input is not a terminal; pass --yes to "+action)
}

// PromptSecret prompts for one line of standard input, without echo.
func PromptSecret(c *cli.Context, prompt string) (string, error) {
	return Stdin(c).ReadSecret(prompt)
}

// Interruptible returns a context that SIGINT and SIGTERM cancel.
func Interruptible(c *cli.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM)
}

// RunChild is term.Command.Run on the command's streams. Its error has the child's exit code.
func RunChild(c *cli.Context, argv []string, signals <-chan os.Signal, lost <-chan struct{}, env ...string) error {
	err := term.Command{Argv: argv, Env: env, Stdin: c.App.Reader, Stdout: c.App.Writer, Stderr: c.App.ErrWriter}.Run(signals, lost)
	if code, ok := term.ExitCode(err); ok {
		return exit.With(code, err)
	}
	return err
}
