package keys

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/edit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func editCommand() *cli.Command {
	return &cli.Command{
		Name:      "edit",
		Usage:     "Edit a value in a text editor",
		ArgsUsage: "<key>",
		Description: "Opens the value in $VISUAL, $EDITOR or vi. When the editor exits, it writes the key and keeps its lease. If the key\n" +
			"changed meanwhile or cannot be written, the error names a file that contains your edit. If valid JSON has become invalid,\n" +
			"it warns, and on a terminal offers to edit again.",
		Action: runEdit,
	}
}

func runEdit(c *cli.Context) error {
	keys, err := selectionOf(c).Edit()
	if err != nil {
		return err
	}
	key := keys.Key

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
	onInvalid := func(problem error) (editAgain bool, err error) {
		session.Warn(c, problem.Error())
		if !term.IsInteractive(c.App.Reader) {
			return false, nil
		}
		return askEditAgain(ctx, c)
	}

	revision, err := edit.Key(ctx, &s.Options, key, edit.Editor{Command: editor, Invalid: onInvalid})
	if err != nil {
		return err
	}

	text := fmt.Sprintf("Wrote %s at revision %d.\n", Readable([]byte(key)), revision)
	if revision == 0 {
		text = "No changes; the key was not written.\n"
	}
	return session.PrintResult(c, text, session.Fields{"key": []byte(key), "written": revision != 0, "revision": revision})
}

// askEditAgain fails after Ctrl-C or Ctrl-D.
func askEditAgain(ctx context.Context, c *cli.Context) (bool, error) {
	fmt.Fprint(c.App.ErrWriter, "Edit again? If not, the value is written as it is. [Y/n] ")

	input := session.Stdin(c)
	answers := make(chan string, 1)
	go func() { // a read cannot be canceled, so after a signal this lasts until the process exits
		defer close(answers)
		if line, err := input.ReadLine(); err == nil {
			answers <- strings.ToLower(strings.TrimSpace(line))
		}
	}()

	select {
	case answer, ok := <-answers:
		if ok {
			return answer != "n" && answer != "no", nil
		}
	case <-ctx.Done():
	}
	fmt.Fprintln(c.App.ErrWriter)
	return false, errors.New("canceled; the key was not written")
}
