package diagnosis

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// printCondition prints a message after label, and its remedies below it, with each command on its own line.
// app may be nil.
func printCondition(w io.Writer, app *cli.App, label term.Text, color term.Color, c health.Condition) error {
	if len(c.Remedies) <= 1 && !hasCommand(c) {
		return term.Paragraph(w, label, color.Text(conditionLine(app, c)))
	}

	err := term.Paragraph(w, label, color.Text(c.Message))
	indent := strings.Repeat(" ", len(label.Value))
	remedies := session.FormatProblem(w, app, "", indent, problem.Problem{Remedies: c.Remedies})
	return cmp.Or(err, term.Fprint(w, remedies))
}

func hasCommand(c health.Condition) bool {
	return slices.ContainsFunc(c.Remedies, func(r problem.Remedy) bool { return len(r.Command) > 0 })
}

// conditionLine returns a condition as one line, with the connection flags.
func conditionLine(app *cli.App, c health.Condition) string {
	if len(c.Remedies) == 0 { // plain errors have their advice in the text
		return session.Advice(app, c.Message)
	}
	return c.Line(session.Connection(app))
}

// conditionFromProto returns a condition of a status. Most details have only a line.
func conditionFromProto(c *conclavepb.Condition, line string) health.Condition {
	if c == nil {
		return health.Condition{Message: line}
	}
	return health.FromProto(c)
}

// conditionOf returns the condition for one line of a result's problems or note. Not every line has one.
func conditionOf(r doctor.Result, line string) health.Condition {
	for _, c := range r.Conditions {
		if c.Error() == line {
			return c
		}
	}
	return health.Condition{Message: line}
}

// withConnection returns results whose problems have the connection flags.
func withConnection(app *cli.App, results []doctor.Result) []doctor.Result {
	out := slices.Clone(results)
	for i, r := range results {
		out[i].Problems = nil
		for _, line := range r.Problems {
			out[i].Problems = append(out[i].Problems, conditionLine(app, conditionOf(r, line)))
		}
	}
	return out
}

// warningsOf returns the conditions of a result that are shown prominently, although they fail nothing.
func warningsOf(r doctor.Result) []health.Condition {
	return slices.DeleteFunc(slices.Clone(r.Conditions), func(c health.Condition) bool { return c.Severity != health.Warning })
}

// notesOf returns the lines of a result's note, without its warnings.
func notesOf(r doctor.Result) (notes []health.Condition) {
	for line := range strings.SplitSeq(r.Note, "\n") {
		if c := conditionOf(r, line); c.Severity != health.Warning {
			notes = append(notes, c)
		}
	}
	return notes
}
