package diagnosis

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// stateWidth is that of the column of states.
const stateWidth = 9

var stateColors = map[string]term.Color{doctor.OK: term.Good, doctor.Skipped: term.Faint, doctor.Unknown: term.Warn, doctor.Failed: term.Bad}

// showResults prints doctor's results on a terminal. Failures come last, where they remain visible,
// and use the full width, because they contain commands to copy.
func showResults(w io.Writer, results []doctor.Result) error {
	width := 0
	for _, r := range results {
		width = max(width, len(r.Check))
	}
	var err error
	var counts []string
	for _, state := range []string{doctor.OK, doctor.Skipped, doctor.Unknown, doctor.Failed} {
		list := slices.DeleteFunc(slices.Clone(results), func(r doctor.Result) bool { return r.State != state })
		if len(list) > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", len(list), state))
		}
		if state == doctor.Unknown {
			list = mergeByReason(list)
		}
		for _, r := range list {
			err = cmp.Or(err, showResult(w, r, width))
		}
	}
	slices.Reverse(counts)
	verdict := term.Good.Text("No problems found")
	if slices.ContainsFunc(results, func(r doctor.Result) bool { return r.State == doctor.Failed }) {
		verdict = term.Bad.Text("Problems found")
	} else if !doctor.Passed(results) {
		verdict = term.Warn.Text("Some checks could not run")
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

func showResult(w io.Writer, r doctor.Result, checkWidth int) error {
	state := stateColors[r.State].Text(fmt.Sprintf("%-*s", stateWidth, r.State))
	if len(r.Problems) > 0 {
		err := cmp.Or(term.Fprint(w, "\n"), term.Paragraph(w, state, term.Bold.Text(r.Check)))
		for _, problem := range r.Problems {
			err = cmp.Or(err, term.Paragraph(w, term.Plain.Text("  - "), term.Plain.Text(problem)))
		}
		return err
	}
	if r.Note == "" {
		return term.Fprint(w, state, r.Check, "\n")
	}
	label := fmt.Sprintf("%-*s  ", checkWidth, r.Check)
	indent := stateWidth + len(label)
	note := strings.Join(term.Wrap(r.Note, term.Columns(w)-indent), "\n"+strings.Repeat(" ", indent))
	return term.Fprint(w, state, label, note, "\n")
}
