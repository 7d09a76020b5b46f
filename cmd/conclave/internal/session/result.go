package session

import (
	"encoding/json"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// Fields is a result in JSON, which follows the convention in docs/output.md.
type Fields map[string]any

// JSONFlag reports whether the command line itself selects JSON. It is for commands that print a
// file, which a variable that was set for other commands must not change. Call it before New.
func JSONFlag(c *cli.Context) bool { return cmdline.Globals(c).String("write-out") == "json" }

// WantsJSON reports whether the command line or the environment selects JSON.
func WantsJSON(c *cli.Context) bool {
	if set := SetVariables("write-out"); set != nil && !cmdline.Globals(c).IsSet("write-out") {
		return os.Getenv(set[0]) == "json"
	}
	return JSONFlag(c)
}

// PrintResult prints value if JSON is selected, and text in every other format. It is for commands
// that have already changed something, and so must not fail because of the format.
func PrintResult(c *cli.Context, text string, value any) error {
	if WantsJSON(c) {
		return json.NewEncoder(c.App.Writer).Encode(value)
	}
	_, err := io.WriteString(c.App.Writer, text)
	return err
}

// PrintHint adds a sentence to a result that a person reads on a terminal. Scripts get only the result.
func PrintHint(c *cli.Context, text string) {
	if term.IsScreen(c.App.Writer) && !WantsJSON(c) {
		PrintMessage(c.App.ErrWriter, "", text)
	}
}

// AddsJSON is WantsJSON for output that etcd's programs print as text in every format. Under their names it stays text.
func AddsJSON(c *cli.Context) bool { return c.App.Name == cmdline.Conclave && WantsJSON(c) }

// PrintTextOrJSON is PrintResult for output that stays text under the names of etcd's programs; see AddsJSON.
func PrintTextOrJSON(c *cli.Context, text string, value Fields) error {
	if AddsJSON(c) {
		return PrintResult(c, text, value)
	}
	_, err := io.WriteString(c.App.Writer, text)
	return err
}

// NotesWriter returns where to print the sentences that accompany a result: standard output, unless that is for JSON.
func NotesWriter(c *cli.Context) io.Writer {
	if AddsJSON(c) {
		return c.App.ErrWriter
	}
	return c.App.Writer
}

// Tabular reports whether one of etcdctl's lists is to be printed as conclave's own table: on a
// terminal, or with --write-out table, which etcdctl rejects for it.
func (s *Session) Tabular() bool {
	return s.OnTerminal() || (s.CLI.App.Name == cmdline.Conclave && s.CLI.String("write-out") == "table")
}
