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
	"github.com/conclave-kv/conclave/internal/health"
)

// stateWidth is that of the column of states.
const stateWidth = 9

var stateColors = map[string]term.Color{
	doctor.OK: term.Good, doctor.Skipped: term.Faint, doctor.Warning: term.Warn, doctor.Unknown: term.Warn, doctor.Failed: term.Bad,
}

// screenOrder is the order of the states on a terminal. What needs attention comes last, where it remains visible.
// Checks that could not run follow the failures, which are their usual cause.
var screenOrder = []string{doctor.OK, doctor.Skipped, doctor.Failed, doctor.Warning, doctor.Unknown}

// causalOrder lists the groups so that a fault in one can explain those in the later ones. The takeover
// checks are in none of them, and come first.
var causalOrder = []string{
	doctor.Lists, doctor.Schemes, doctor.Clocks, doctor.Certificates, doctor.Disks,
	doctor.Reachability, doctor.Versions, doctor.Quorum, doctor.Backups, doctor.Clients,
}

// screenEntry is a check with its worst state. Only the screen has the state doctor.Warning.
type screenEntry struct {
	check, group, state string
	findings            []health.Condition
}

// showResults prints doctor's results on a terminal: each check once, and causes before their effects.
func showResults(w io.Writer, app *cli.App, results []doctor.Result) error {
	var entries []screenEntry
	counts := map[string]int{}
	width := 0
	for _, r := range results {
		e := newScreenEntry(r)
		entries = append(entries, e)
		counts[e.state]++
		width = max(width, len(e.check))
	}

	slices.SortStableFunc(entries, compareEntries)

	var err error
	for _, e := range mergeByReason(entries) {
		err = cmp.Or(err, e.show(w, app, width))
	}
	return cmp.Or(err, showVerdict(w, counts))
}

func newScreenEntry(r doctor.Result) screenEntry {
	e := screenEntry{check: r.Check, group: r.Group, state: r.State}
	warnings := warningsOf(r)
	notes := slices.DeleteFunc(notesOf(r), func(c health.Condition) bool { return c.Message == "" })

	switch {
	case len(r.Problems) > 0:
		for _, line := range r.Problems {
			e.findings = append(e.findings, conditionOf(r, line))
		}
		e.findings = append(e.findings, prefixed("warning: ", warnings)...)
	case e.passed() && len(warnings) > 0:
		e.state = doctor.Warning
		e.findings = slices.Concat(warnings, prefixed("note: ", notes))
	default:
		e.findings = slices.Concat(notes, prefixed("warning: ", warnings))
	}
	return e
}

// prefixed labels findings that are less severe than the state of their check.
func prefixed(prefix string, findings []health.Condition) (labeled []health.Condition) {
	for _, c := range findings {
		c.Message = prefix + c.Message
		labeled = append(labeled, c)
	}
	return labeled
}

func (e screenEntry) passed() bool { return e.state == doctor.OK || e.state == doctor.Skipped }

func compareEntries(a, b screenEntry) int {
	byState := slices.Index(screenOrder, a.state) - slices.Index(screenOrder, b.state)
	if byState != 0 || a.passed() {
		return byState
	}
	return slices.Index(causalOrder, a.group) - slices.Index(causalOrder, b.group)
}

// mergeByReason combines the checks that could not run for the same reason, as most cannot while a
// member is down.
func mergeByReason(entries []screenEntry) (merged []screenEntry) {
	sameText := func(a, b health.Condition) bool { return a.Error() == b.Error() }
	for _, e := range entries {
		i := slices.IndexFunc(merged, func(m screenEntry) bool {
			return m.state == doctor.Unknown && slices.EqualFunc(m.findings, e.findings, sameText)
		})
		if e.state == doctor.Unknown && i >= 0 {
			merged[i].check += ", " + e.check
			continue
		}
		merged = append(merged, e)
	}
	return merged
}

// show prints an entry. Findings that need attention use the full width, because they contain commands to copy.
func (e screenEntry) show(w io.Writer, app *cli.App, checkWidth int) error {
	state := stateColors[e.state].Text(fmt.Sprintf("%-*s", stateWidth, e.state))
	if !e.passed() {
		err := cmp.Or(term.Fprint(w, "\n"), term.Paragraph(w, state, term.Bold.Text(e.check)))
		for _, c := range e.findings {
			err = cmp.Or(err, printCondition(w, app, term.Plain.Text("  - "), term.Plain, c))
		}
		return err
	}

	if len(e.findings) == 0 {
		return term.Fprint(w, state, e.check, "\n")
	}

	label := fmt.Sprintf("%-*s  ", checkWidth, e.check)
	indent := strings.Repeat(" ", stateWidth+len(label))
	var text strings.Builder
	var err error
	for _, c := range e.findings {
		err = cmp.Or(err, printCondition(term.NewScreen(&text, term.Columns(w), false), app, term.Plain.Text(indent), term.Plain, c))
	}
	return cmp.Or(err, term.Fprint(w, state, label, strings.TrimPrefix(text.String(), indent)))
}

// showVerdict prints the last line, with the number of checks in each state.
func showVerdict(w io.Writer, counts map[string]int) error {
	verdict := term.Good.Text("No problems found")
	switch {
	case counts[doctor.Failed] > 0:
		verdict = term.Bad.Text("Problems found")
	case counts[doctor.Unknown] > 0:
		verdict = term.Warn.Text("Some checks could not run")
	case counts[doctor.Warning] > 0:
		verdict = term.Warn.Text("Passed with warnings")
	}

	var parts []string
	for _, state := range []string{doctor.Failed, doctor.Unknown, doctor.Warning, doctor.Skipped, doctor.OK} {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", counts[state], state))
		}
	}
	return term.Fprint(w, "\n", verdict, ": ", strings.Join(parts, ", "), "\n")
}
