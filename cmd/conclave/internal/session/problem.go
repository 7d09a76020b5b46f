package session

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// PrintProblem prints a message after label, such as "Error: ", and its remedies as hints. app may be nil.
func PrintProblem(w io.Writer, app *cli.App, label string, p problem.Problem) {
	fmt.Fprint(w, FormatProblem(w, app, label, "Hint:  ", p))
}

// FormatProblem returns the lines of a problem for w: its message, if any, after label, and each remedy after
// remedyLabel. A command has a line of its own, which is never wrapped, and the connection flags of app's last
// session. app may be nil.
func FormatProblem(w io.Writer, app *cli.App, label, remedyLabel string, p problem.Problem) string {
	var out strings.Builder
	if p.Message != "" {
		fmt.Fprintln(&out, wrapMessage(w, label, Advice(app, p.Message))) // it may quote a member
	}

	indent := strings.Repeat(" ", len(remedyLabel)+2)
	for _, r := range p.Remedies {
		start := remedyLabel
		if r.Continues {
			start = strings.Repeat(" ", len(remedyLabel))
		}

		text := Advice(app, term.Escape(r.Text))
		command := r.CommandLine(Connection(app))
		switch {
		case command == "":
			fmt.Fprintln(&out, wrapMessage(w, start, text))
		case text == "":
			fmt.Fprintln(&out, indent+command)
		default:
			fmt.Fprintln(&out, wrapMessage(w, start, text+":"))
			fmt.Fprintln(&out, indent+command)
		}
	}
	return out.String()
}

// Connection returns the flags with which a command in the same shell reaches the cluster of an application's
// last session. app may be nil.
func Connection(app *cli.App) []string {
	if app == nil || Last(app) == nil {
		return nil
	}
	return Last(app).ConnectionFlags(false)
}
