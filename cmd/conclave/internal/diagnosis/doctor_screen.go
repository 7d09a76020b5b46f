package diagnosis

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// stateWidth is that of the column of states.
const stateWidth = 9

var stateColors = map[string]term.Color{
	doctor.OK: term.Good, doctor.Skipped: term.Faint, doctor.Warning: term.Warn, doctor.Unknown: term.Warn, doctor.Failed: term.Bad,
}

// showResults prints doctor's results on a terminal. Failures come last, where they remain visible,
// and use the full width, because they contain commands to copy.
func showResults(w io.Writer, app *cli.App, results []doctor.Result) error {
	results = withWarnings(results)
	width := 0
	for _, r := range results {
		width = max(width, len(r.Check))
	}

	var err error
	var counts []string
	for _, state := range []string{doctor.OK, doctor.Skipped, doctor.Warning, doctor.Unknown, doctor.Failed} {
		list := slices.DeleteFunc(slices.Clone(results), func(r doctor.Result) bool { return r.State != state })
		if len(list) > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", len(list), state))
		}
		if state == doctor.Unknown {
			list = mergeByReason(list)
		}
		for _, r := range list {
			err = cmp.Or(err, showResult(w, app, r, width))
		}
	}

	slices.Reverse(counts)
	verdict := term.Good.Text("No problems found")
	if slices.ContainsFunc(results, func(r doctor.Result) bool { return r.State == doctor.Failed }) {
		verdict = term.Bad.Text("Problems found")
	} else if !doctor.Passed(results) {
		verdict = term.Warn.Text("Some checks could not run")
	} else if slices.ContainsFunc(results, func(r doctor.Result) bool { return r.State == doctor.Warning }) {
		verdict = term.Warn.Text("Passed with warnings")
	}
	return cmp.Or(err, term.Fprint(w, "\n", verdict, ": ", strings.Join(counts, ", "), "\n"))
}

// mergeByReason combines the checks that could not run for the same reason, as most cannot while a
// member is down.
func mergeByReason(list []doctor.Result) (merged []doctor.Result) {
	for _, r := range list {
		if i := slices.IndexFunc(merged, func(m doctor.Result) bool { return m.Note == r.Note }); i >= 0 {
			merged[i].Check += ", " + r.Check
			continue
		}
		r.Problems = []string{r.Note}
		merged = append(merged, r)
	}
	return merged
}

// withWarnings adds an entry for each check that has warnings. Only the screen has that state.
func withWarnings(results []doctor.Result) []doctor.Result {
	all := slices.Clone(results)
	for _, r := range results {
		entry := doctor.Result{Check: r.Check, State: doctor.Warning, Conditions: warningsOf(r)}
		for _, c := range entry.Conditions {
			entry.Problems = append(entry.Problems, c.Error())
		}
		if len(entry.Problems) > 0 {
			all = append(all, entry)
		}
	}
	return all
}

func showResult(w io.Writer, app *cli.App, r doctor.Result, checkWidth int) error {
	state := stateColors[r.State].Text(fmt.Sprintf("%-*s", stateWidth, r.State))
	if len(r.Problems) > 0 {
		err := cmp.Or(term.Fprint(w, "\n"), term.Paragraph(w, state, term.Bold.Text(r.Check)))
		for _, line := range r.Problems {
			err = cmp.Or(err, printCondition(w, app, term.Plain.Text("  - "), term.Plain, conditionOf(r, line)))
		}
		return err
	}

	notes := notesOf(r)
	if r.Note == "" || len(notes) == 0 {
		return term.Fprint(w, state, r.Check, "\n")
	}

	label := fmt.Sprintf("%-*s  ", checkWidth, r.Check)
	indent := strings.Repeat(" ", stateWidth+len(label))
	var text strings.Builder
	var err error
	for _, c := range notes {
		err = cmp.Or(err, printCondition(term.NewScreen(&text, term.Columns(w), false), app, term.Plain.Text(indent), term.Plain, c))
	}
	return cmp.Or(err, term.Fprint(w, state, label, strings.TrimPrefix(text.String(), indent)))
}
