package keys

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client/edit"
)

func editCommand() *cli.Command {
	return &cli.Command{
		Name:      "edit",
		Usage:     "Edit a value in a text editor",
		ArgsUsage: "<key>",
		Description: "Opens the value in $VISUAL, $EDITOR or vi. When the editor exits, it writes the key and keeps its lease. If the key\n" +
			"changed meanwhile or cannot be written, the error names a file that contains your edit.",
		Action: runEdit,
	}
}

func runEdit(c *cli.Context) error {
	key := c.Args().First()
	if c.NArg() != 1 || key == "" {
		return exit.Failf(exit.BadArgs, "edit takes one key")
	}
	s, err := session.New(c)
	if err != nil {
		return err
	}
	editor := term.Command{Stdin: c.App.Reader, Stdout: c.App.Writer, Stderr: c.App.ErrWriter}
	if !term.IsTerminal(editor.Stdout) { // a program reads the result
		editor.Stdout = editor.Stderr
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	revision, err := edit.Key(ctx, &s.Options, key, editor)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Wrote %s at revision %d.\n", Readable([]byte(key)), revision)
	if revision == 0 {
		text = "No changes; the key was not written.\n"
	}
	return session.PrintResult(c, text, session.Fields{"key": []byte(key), "written": revision != 0, "revision": revision})
}
